//! Parses the part of Go's template language that address templates need: pipelines, variables, and
//! the blocks `if`, `with` and `range`.
//!
//! Source: Go standard library, `text/template`.

/// Maximum depth of nested blocks and parentheses.
const DEPTH_MAX: usize = 32;

/// A part of a template.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Node {
    /// Text outside of `{{ }}`.
    Text(String),
    /// A pipeline, whose result is printed unless it sets a variable.
    Pipeline(Pipeline),
    Block(Block),
}

/// A block from `{{if}}`, `{{with}}` or `{{range}}` to `{{end}}`.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Block {
    pub(super) kind: BlockKind,
    pub(super) pipeline: Pipeline,
    pub(super) body: Vec<Node>,
    /// What `{{else}}` contains.
    pub(super) otherwise: Vec<Node>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BlockKind {
    If,
    With,
    Range,
}

/// Commands with `|` between them. Each gets the result of the previous one as its last argument.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Pipeline {
    /// The variables that are set to the result, without `$`.
    pub(super) variables: Vec<String>,
    /// True for `:=`, false for `=`.
    pub(super) declares: bool,
    /// The operands of each command; at least one.
    pub(super) commands: Vec<Vec<Operand>>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Operand {
    Text(String),
    Number(i64),
    Switch(bool),
    Function(String),
    /// A value and its fields, such as `Name`; no fields for an empty text.
    Value(Source, String),
}

/// Where a value comes from.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Source {
    /// The current value, `.`, which `with` and `range` set.
    Dot,
    /// A variable, without `$`. The name is empty for `$`, the value at the start.
    Variable(String),
    /// A pipeline in parentheses.
    Pipeline(Pipeline),
}

enum Keyword {
    Block(BlockKind),
    Else,
    End,
}

/// What ends a list of nodes.
#[derive(PartialEq)]
enum Stop {
    Else,
    End,
    Text,
}

pub(super) fn parse(text: &str) -> Result<Vec<Node>, String> {
    match (Parser { rest: text, depth: 0 }).nodes()? {
        (nodes, Stop::Text) => Ok(nodes),
        (_, Stop::Else | Stop::End) => Err("{{else}} or {{end}} without a block".to_owned()),
    }
}

struct Parser<'a> {
    rest: &'a str,
    depth: usize,
}

impl<'a> Parser<'a> {
    /// Reads up to `{{end}}`, up to the word `else` in `{{else}}`, or to the end of the text.
    fn nodes(&mut self) -> Result<(Vec<Node>, Stop), String> {
        let mut nodes = Vec::new();
        while let Some((text, inside)) = self.rest.split_once("{{") {
            let trimmed =
                inside.strip_prefix('-').filter(|rest| rest.starts_with(char::is_whitespace));
            let text = if trimmed.is_some() { text.trim_end() } else { text };
            self.rest = trimmed.unwrap_or(inside);
            if !text.is_empty() {
                nodes.push(Node::Text(text.to_owned()));
            }
            if let Some(comment) = self.rest.trim_start().strip_prefix("/*") {
                let (_, rest) = comment.split_once("*/").ok_or("'*/' is missing")?;
                self.rest = rest;
                self.close()?;
                continue;
            }
            match self.keyword() {
                Some(Keyword::Else) => return Ok((nodes, Stop::Else)),
                Some(Keyword::End) => {
                    self.close()?;
                    return Ok((nodes, Stop::End));
                }
                Some(Keyword::Block(kind)) => nodes.push(Node::Block(self.block(kind)?)),
                None => {
                    nodes.push(Node::Pipeline(self.pipeline()?));
                    self.close()?;
                }
            }
        }
        if !self.rest.is_empty() {
            nodes.push(Node::Text(std::mem::take(&mut self.rest).to_owned()));
        }
        Ok((nodes, Stop::Text))
    }

    /// Reads a block after its first word.
    fn block(&mut self, kind: BlockKind) -> Result<Block, String> {
        self.enter()?;
        let pipeline = self.pipeline()?;
        self.close()?;
        let (body, stop) = self.nodes()?;
        let otherwise = match stop {
            Stop::Else => self.otherwise()?,
            Stop::End => Vec::new(),
            Stop::Text => return Err("{{end}} is missing".to_owned()),
        };
        self.depth -= 1;
        Ok(Block { kind, pipeline, body, otherwise })
    }

    /// Reads what follows the word `else`. The block of `{{else if}}` has no `{{end}}` of its own.
    fn otherwise(&mut self) -> Result<Vec<Node>, String> {
        if let Some(Keyword::Block(kind)) = self.keyword() {
            return Ok(vec![Node::Block(self.block(kind)?)]);
        }
        self.close()?;
        let (nodes, stop) = self.nodes()?;
        if stop == Stop::End { Ok(nodes) } else { Err("{{end}} is missing".to_owned()) }
    }

    fn keyword(&mut self) -> Option<Keyword> {
        let (word, rest) = split_name(self.rest.trim_start());
        let keyword = match word {
            "if" => Keyword::Block(BlockKind::If),
            "with" => Keyword::Block(BlockKind::With),
            "range" => Keyword::Block(BlockKind::Range),
            "else" => Keyword::Else,
            "end" => Keyword::End,
            _ => return None,
        };
        self.rest = rest;
        Some(keyword)
    }

    /// Reads `}}`, or `-}}`, which removes the blanks after it.
    fn close(&mut self) -> Result<(), String> {
        let rest = self.rest.trim_start();
        let trimmed = rest.strip_prefix("-}}").map(str::trim_start);
        match rest.strip_prefix("}}").or(trimmed) {
            Some(behind) => self.rest = behind,
            None if rest.is_empty() => return Err("'}}' is missing".to_owned()),
            None => return Err(format!("'}}}}' is missing before {rest:?}")),
        }
        Ok(())
    }

    fn pipeline(&mut self) -> Result<Pipeline, String> {
        let (variables, declares) = self.variables();
        let mut commands = vec![self.command()?];
        while let Some(rest) = self.rest.strip_prefix('|') {
            self.rest = rest;
            commands.push(self.command()?);
        }
        Ok(Pipeline { variables, declares, commands })
    }

    /// Reads the variables before `:=` or `=`, if there are any.
    fn variables(&mut self) -> (Vec<String>, bool) {
        let mut names = Vec::new();
        let mut rest = self.rest.trim_start();
        while let Some(variable) = rest.strip_prefix('$') {
            let (name, behind) = split_name(variable);
            names.push(name.to_owned());
            rest = behind.trim_start();
            if let Some(value) = rest.strip_prefix(":=") {
                self.rest = value;
                return (names, true);
            }
            if let Some(value) = rest.strip_prefix('=') {
                self.rest = value;
                return (names, false);
            }
            rest = rest.strip_prefix(',').unwrap_or_default().trim_start();
        }
        (Vec::new(), false)
    }

    /// Reads the operands of a command. Returns at the character behind them.
    fn command(&mut self) -> Result<Vec<Operand>, String> {
        let mut operands = Vec::new();
        loop {
            self.rest = self.rest.trim_start();
            let ends = self.rest.starts_with(['|', ')', '}']) || self.rest.starts_with("-}}");
            match self.rest.chars().next() {
                Some(first) if !ends => {
                    let operand = self.operand(first)?;
                    operands.push(if operands.is_empty() { operand } else { argument(operand) });
                }
                None if operands.is_empty() => return Err("'}}' is missing".to_owned()),
                _ if operands.is_empty() => return Err("a function is missing".to_owned()),
                _ => return Ok(operands),
            }
        }
    }

    fn operand(&mut self, first: char) -> Result<Operand, String> {
        let behind = self.rest.strip_prefix(first).unwrap_or_default();
        let source = match first {
            '"' => return self.quoted(behind).map(Operand::Text),
            '`' => {
                let (text, rest) = behind.split_once('`').ok_or("'`' is missing")?;
                self.rest = rest;
                return Ok(Operand::Text(text.to_owned()));
            }
            '(' => {
                self.enter()?;
                self.rest = behind;
                let pipeline = self.pipeline()?;
                self.rest = self.rest.strip_prefix(')').ok_or("')' is missing")?;
                self.depth -= 1;
                Source::Pipeline(pipeline)
            }
            '$' => {
                let (name, rest) = split_name(behind);
                self.rest = rest;
                Source::Variable(name.to_owned())
            }
            '.' => Source::Dot,
            _ => return self.word(),
        };
        Ok(Operand::Value(source, self.fields()))
    }

    /// Reads the fields that follow a value without a blank, such as `.SockAddr.NetIP`.
    fn fields(&mut self) -> String {
        let is_field = |c: char| c == '.' || is_name(c);
        let end = self.rest.find(|c: char| !is_field(c)).unwrap_or(self.rest.len());
        let (fields, rest) = self.rest.split_at(end);
        self.rest = rest;
        fields.trim_start_matches('.').to_owned()
    }

    /// Reads a text after its first quote.
    fn quoted(&mut self, behind: &'a str) -> Result<String, String> {
        let mut text = String::new();
        let mut letters = behind.chars();
        while let Some(letter) = letters.next() {
            match letter {
                '"' => {
                    self.rest = letters.as_str();
                    return Ok(text);
                }
                '\\' => text.extend(letters.next()),
                _ => text.push(letter),
            }
        }
        Err("'\"' is missing".to_owned())
    }

    /// Reads a number, `true`, `false` or the name of a function.
    fn word(&mut self) -> Result<Operand, String> {
        let is_end = |c: char| c.is_whitespace() || matches!(c, '|' | '(' | ')' | '}' | '"' | '`');
        let end = self.rest.find(is_end).unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        if let Ok(number) = base::go_format::parse_integer_into(word) {
            return Ok(Operand::Number(number));
        }
        match word {
            "true" => Ok(Operand::Switch(true)),
            "false" => Ok(Operand::Switch(false)),
            "" => Err("a function is missing".to_owned()),
            name => Ok(Operand::Function(name.to_owned())),
        }
    }

    fn enter(&mut self) -> Result<(), String> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(format!("nested deeper than {DEPTH_MAX}"));
        }
        Ok(())
    }
}

/// A word after a function is text, because shells remove the quotes inside of quotes. Only the functions
/// that get addresses can stand there.
fn argument(operand: Operand) -> Operand {
    match operand {
        Operand::Function(word) if !word.starts_with("Get") => Operand::Text(word),
        other => other,
    }
}

fn is_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Splits a name from the text after it.
fn split_name(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !is_name(c)).unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nesting_is_limited() {
        let template = |depth| format!("{{{{ {}.{} }}}}", "(".repeat(depth), ")".repeat(depth));
        assert!(parse(&template(DEPTH_MAX)).is_ok());
        let deeper = format!("nested deeper than {DEPTH_MAX}");
        assert_eq!(parse(&template(DEPTH_MAX + 1)), Err(deeper.clone()));
        assert_eq!(parse(&"{{ if . }}".repeat(DEPTH_MAX + 1)), Err(deeper));
    }
}
