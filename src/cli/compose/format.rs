//! `--format` of the commands that list something: a table, JSON, or a template of Go as Docker takes it.

use std::collections::{BTreeMap, HashMap};

use anyhow::{Result, anyhow};
use cli_base::columns::table;
use cli_base::console::Console;
use gtmpl::{Context, Func, FuncError, Template, Value as Go};
use regex::Regex;
use serde_json::Value;

use super::docker_settings::docker_setting;
use super::invocation::Invocation;

/// The field of a row that has its labels one by one, for `{{.Label "name"}}`. JSON doesn't show it.
const LABELS: &str = "LabelsByName";

/// The headings that don't follow from the names of their fields.
const HEADINGS: [(&str, &str); 8] = [
    ("ID", "CONTAINER ID"),
    ("RunningFor", "CREATED"),
    ("CPUPerc", "CPU %"),
    ("MemUsage", "MEM USAGE / LIMIT"),
    ("MemPerc", "MEM %"),
    ("NetIO", "NET I/O"),
    ("BlockIO", "BLOCK I/O"),
    ("PIDs", "PIDS"),
];

/// The functions that Docker adds to those of Go.
const FUNCTIONS: [(&str, Func); 9] = [
    ("json", |args| Ok(to_json(argument(args, 0)?).to_string().into())),
    ("lower", |args| Ok(text(args, 0)?.to_lowercase().into())),
    ("upper", |args| Ok(text(args, 0)?.to_uppercase().into())),
    ("title", title),
    ("split", split),
    ("join", join),
    ("truncate", |args| {
        Ok(text(args, 0)?.chars().take(count(args, 1)?).collect::<String>().into())
    }),
    ("pad", pad),
    ("label", label),
];

/// The formats of the lists that Docker Compose doesn't have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum TableOrJson {
    Table,
    Json,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Table,
    Json,
    /// A template for each row. With `is_table`, its tabs separate columns, which get headings.
    Template {
        text: String,
        is_table: bool,
    },
}

impl Format {
    /// The format of a command without `--format`. `setting` names it in the Docker client's `config.json`.
    pub(super) async fn configured(
        setting: &'static str,
        parse: fn(&str) -> Result<Self, String>,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<Self> {
        let text = docker_setting(setting, invocation, console).await?;
        parse(text.as_deref().unwrap_or("table")).map_err(|why| {
            anyhow!(
                "{setting} in Docker's config.json is invalid: {why}. Correct it, or pass --format"
            )
        })
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match text.to_lowercase().as_str() {
            "table" | "pretty" => return Ok(Self::Table),
            "json" => return Ok(Self::Json),
            _ => {}
        }

        let columns = text.strip_prefix("table");
        let text =
            columns.unwrap_or(text).trim_matches(' ').replace(r"\t", "\t").replace(r"\n", "\n");
        let method = Regex::new(r#"(\$\w*)?\.Label\s+("[^"]*"|`[^`]*`)"#)
            .map_err(|error| error.to_string())?;
        let text = method
            .replace_all(&text, format!("(label $$.{LABELS} $2)"))
            .replace("{{json.}}", "{{json .}}");
        compile(&text, false).map_err(|error| error.to_string())?;
        Ok(Self::Template { text, is_table: columns.is_some() })
    }

    /// The lines for these rows, which are objects. `sample` is any row. A command draws its own `Table`.
    pub(super) fn lines(&self, rows: &[Value], sample: &Value) -> Result<Vec<String>> {
        let Self::Template { text, is_table } = self else {
            return Ok(rows.iter().map(|row| without_labels(row).to_string()).collect());
        };
        let template = compile(text, false)?;
        let render = |row| {
            template.render(&Context::from(to_go(row))).map_err(|error| unknown(&error, sample))
        };
        let lines = rows.iter().map(render).collect::<Result<Vec<_>>>()?;
        if !is_table {
            return Ok(lines);
        }

        // A template that loops over a field has no heading for that.
        let head =
            compile(text, true)?.render(&Context::from(headings(sample))).unwrap_or_default();
        let all = std::iter::once(&head).chain(&lines).flat_map(|line| line.lines());
        let cells: Vec<_> = all.map(|line| line.split('\t').map(str::to_owned).collect()).collect();
        Ok(vec![table(&cells)])
    }
}

/// Gives a row its field `Labels`.
pub(super) fn add_labels(row: &mut Value, labels: &HashMap<String, String>) {
    let labels = BTreeMap::from_iter(labels);
    let pairs: Vec<_> = labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    row["Labels"] = pairs.join(",").into();
    row[LABELS] = serde_json::json!(labels);
}

fn without_labels(row: &Value) -> Value {
    row.as_object()
        .into_iter()
        .flatten()
        .filter(|(name, _)| *name != LABELS)
        .map(|(name, value)| (name, value.clone()))
        .collect()
}

/// In the headings, the functions leave their first argument as it is.
fn compile(text: &str, is_for_headings: bool) -> Result<Template> {
    let mut template = Template::default();
    template.add_funcs(&FUNCTIONS);
    if is_for_headings {
        for (name, _) in FUNCTIONS.iter().filter(|(name, _)| *name != "pad") {
            template.add_func(name, |args| argument(args, 0).cloned());
        }
        template.add_func("label", |args| {
            let name = self::text(args, 1)?;
            Ok(name.rsplit('.').next().unwrap_or_default().replace(['-', '_'], " ").into())
        });
    }
    template.parse(text).map_err(|error| anyhow!("template parsing error: {error}"))?;
    Ok(template)
}

fn unknown(error: &gtmpl::ExecError, sample: &Value) -> anyhow::Error {
    let fields = sample.as_object().into_iter().flatten().filter(|(name, _)| *name != LABELS);
    let fields: Vec<_> = fields.map(|(name, _)| format!(".{name}")).collect();
    anyhow!("template parsing error: {error}; the fields are {}", fields.join(", "))
}

fn headings(sample: &Value) -> Go {
    let heading = |field: &String| {
        if let Some((_, heading)) = HEADINGS.iter().find(|(name, _)| name == field) {
            return (*heading).to_owned();
        }
        let spaced =
            field.chars().flat_map(|letter| [letter.is_uppercase().then_some(' '), Some(letter)]);
        spaced.flatten().collect::<String>().trim_start().to_uppercase()
    };
    let fields = sample.as_object().into_iter().flatten();
    Go::Object(fields.map(|(field, _)| (field.clone(), heading(field).into())).collect())
}

fn to_go(value: &Value) -> Go {
    match value {
        Value::Null => Go::Nil,
        Value::Bool(is_on) => (*is_on).into(),
        Value::Number(number) => {
            number.as_i64().map_or_else(|| number.to_string().into(), Go::from)
        }
        Value::String(text) => text.clone().into(),
        Value::Array(items) => Go::Array(items.iter().map(to_go).collect()),
        Value::Object(fields) => {
            Go::Object(fields.iter().map(|(name, own)| (name.clone(), to_go(own))).collect())
        }
    }
}

fn to_json(value: &Go) -> Value {
    match value {
        Go::Bool(is_on) => (*is_on).into(),
        Go::Number(number) => number.as_i64().into(),
        Go::String(text) => text.clone().into(),
        Go::Array(items) => items.iter().map(to_json).collect(),
        Go::Object(fields) | Go::Map(fields) => {
            let sorted =
                BTreeMap::from_iter(fields).into_iter().filter(|(name, _)| *name != LABELS);
            sorted.map(|(name, own)| (name, to_json(own))).collect()
        }
        Go::NoValue | Go::Nil | Go::Function(_) => Value::Null,
    }
}

fn argument(args: &[Go], at: usize) -> Result<&Go, FuncError> {
    args.get(at).ok_or_else(|| FuncError::AtLeastXArgs("this function".to_owned(), at + 1))
}

fn text(args: &[Go], at: usize) -> Result<String, FuncError> {
    argument(args, at).map(Go::to_string)
}

fn count(args: &[Go], at: usize) -> Result<usize, FuncError> {
    text(args, at)?
        .parse::<u16>()
        .map(usize::from)
        .map_err(|_wrong| FuncError::UnableToConvertFromValue)
}

fn title(args: &[Go]) -> Result<Go, FuncError> {
    let mut titled = String::new();
    for letter in text(args, 0)?.chars() {
        if titled.ends_with(|last: char| last.is_alphanumeric() || last == '_') {
            titled.push(letter);
        } else {
            titled.extend(letter.to_uppercase());
        }
    }
    Ok(titled.into())
}

fn split(args: &[Go]) -> Result<Go, FuncError> {
    Ok(Go::Array(text(args, 0)?.split(&text(args, 1)?).map(Go::from).collect()))
}

fn join(args: &[Go]) -> Result<Go, FuncError> {
    let Go::Array(items) = argument(args, 0)? else {
        return Err(FuncError::UnableToConvertFromValue);
    };
    Ok(items.iter().map(Go::to_string).collect::<Vec<_>>().join(&text(args, 1)?).into())
}

/// Puts blanks before and after a text, unless it is empty.
fn pad(args: &[Go]) -> Result<Go, FuncError> {
    let text = text(args, 0)?;
    if text.is_empty() {
        return Ok(text.into());
    }
    Ok([" ".repeat(count(args, 1)?), text, " ".repeat(count(args, 2)?)].concat().into())
}

fn label(args: &[Go]) -> Result<Go, FuncError> {
    let Go::Object(labels) = argument(args, 0)? else {
        return Err(FuncError::UnableToConvertFromValue);
    };
    Ok(labels.get(&text(args, 1)?).cloned().unwrap_or_else(|| "".into()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn print(format: &str) -> Result<String, String> {
        let mut row = json!({"Name": "shop-web-1", "ID": "abcdef", "ExitCode": 3, "Publishers": [{"TargetPort": 80}]});
        add_labels(&mut row, &[("com.example.the-team".to_owned(), "blue".to_owned())].into());
        let lines = Format::parse(format)?.lines(std::slice::from_ref(&row), &row);
        lines.map(|lines| lines.join("\n")).map_err(|error| error.to_string())
    }

    #[test]
    fn templates_work_as_in_docker() {
        for (format, expected) in [
            ("{{.Name}}: {{ .ExitCode }}", "shop-web-1: 3"),
            (
                r"table {{truncate .ID 3}}\t{{.ExitCode}}",
                "CONTAINER ID  EXIT CODE\nabc           3",
            ),
            (r#"table {{.Label "com.example.the-team"}}"#, "the team\nblue"),
            (
                r#"{{.Label "none"}}{{if eq (.Label "com.example.the-team") "blue"}}yes{{end}}"#,
                "yes",
            ),
            ("{{range .Publishers}}{{.TargetPort}}{{end}}", "80"),
            (
                r#"{{join (split .Name "-") "+" | upper}} {{title .Name}}{{pad .ID 1 0}}"#,
                "SHOP+WEB+1 Shop-Web-1 abcdef",
            ),
            ("{{json .Publishers}}", r#"[{"TargetPort":80}]"#),
        ] {
            assert_eq!(print(format).as_deref(), Ok(expected), "{format}");
        }
        for format in ["JSON", "{{json .}}", "{{json.}}"] {
            let object: Value = serde_json::from_str(&print(format).unwrap()).unwrap();
            assert_eq!(object["Labels"], "com.example.the-team=blue");
            assert_eq!(object.as_object().unwrap().len(), 5, "{object}");
        }
    }

    #[test]
    fn a_wrong_template_is_refused() {
        assert!(print("{{.Nmae}}").unwrap_err().contains("the fields are .Name, .ID"));
        for format in ["{{.Name", "{{nothing .Name}}", "{{truncate .Name}}", "{{pad .Name -1 0}}"] {
            assert!(print(format).is_err(), "{format}");
        }
    }
}
