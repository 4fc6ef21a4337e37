//! Address templates, such as `{{ GetPrivateIP }}` or
//! `{{ GetAllInterfaces | include "name" "^eth" | attr "address" }}`, which select addresses of this
//! host.
//!
//! `template_syntax.rs` parses Go's template language, and `address_functions.rs` has go-sockaddr's
//! functions. This file evaluates a template, and has the functions of Go's language.
//!
//! Source: go-sockaddr, "template".

use std::fmt::Write as _;

use super::address_functions::{Value, attribute, call};
use super::interfaces::{HostAddress, host_addresses, mtu};
use super::template_syntax::{Block, BlockKind, Node, Operand, Pipeline, Source, parse};

/// Maximum number of nodes and commands that a template evaluates. Each `range` in another one multiplies them.
const NODES_MAX: usize = 100_000;
/// Maximum length of each text and of the result, in bytes.
const TEXT_BYTES_MAX: usize = 64 * 1024;

/// Replaces each template in `text` by the addresses that it selects on this host.
///
/// # Errors
///
/// A template is invalid, or the addresses of this host can't be read.
pub(super) fn expand(text: &str) -> Result<String, String> {
    if text.contains("{{") { fill(text, &host_addresses()?) } else { Ok(text.to_owned()) }
}

/// Replaces each template in `text` by the addresses that it selects among those in `host`.
fn fill(text: &str, host: &[HostAddress]) -> Result<String, String> {
    let mut run = Run { host, variables: Vec::new(), nodes: 0, output: String::new() };
    run.nodes(&parse(text)?, &Value::Addresses(host.to_vec()))?;
    Ok(run.output)
}

/// The evaluation of a template.
struct Run<'a> {
    host: &'a [HostAddress],
    /// The variables in scope. The last one with a name hides the others.
    variables: Vec<(String, Value)>,
    /// How many nodes and commands have been evaluated.
    nodes: usize,
    output: String,
}

impl Run<'_> {
    fn nodes(&mut self, nodes: &[Node], dot: &Value) -> Result<(), String> {
        let scope = self.variables.len();
        for node in nodes {
            self.count()?;
            match node {
                Node::Text(text) => self.write(text)?,
                Node::Block(block) => self.block(block, dot)?,
                Node::Pipeline(pipeline) => {
                    let value = self.pipeline(pipeline, dot)?;
                    if pipeline.variables.is_empty() {
                        self.write(&value.text()?)?;
                    }
                }
            }
        }
        self.variables.truncate(scope);
        Ok(())
    }

    fn count(&mut self) -> Result<(), String> {
        self.nodes += 1;
        if self.nodes > NODES_MAX { Err(format!("more than {NODES_MAX} steps")) } else { Ok(()) }
    }

    fn write(&mut self, text: &str) -> Result<(), String> {
        self.output.push_str(text);
        check_length(&self.output)
    }

    fn block(&mut self, block: &Block, dot: &Value) -> Result<(), String> {
        let scope = self.variables.len();
        let value = self.pipeline(&block.pipeline, dot)?;
        match (block.kind, value) {
            (_, value) if !is_true(&value) => self.nodes(&block.otherwise, dot)?,
            (BlockKind::If, _) => self.nodes(&block.body, dot)?,
            (BlockKind::With, value) => self.nodes(&block.body, &value)?,
            (BlockKind::Range, Value::Addresses(all)) => self.range(block, all)?,
            (BlockKind::Range, _) => return Err("'range' needs a list of addresses".to_owned()),
        }
        self.variables.truncate(scope);
        Ok(())
    }

    fn range(&mut self, block: &Block, all: Vec<HostAddress>) -> Result<(), String> {
        for (at, one) in (0..).zip(all) {
            let scope = self.variables.len();
            let one = Value::Address(one);
            let values = match block.pipeline.variables.len() {
                1 => vec![one.clone()],
                _ => vec![Value::Number(at), one.clone()],
            };
            self.variables.extend(block.pipeline.variables.iter().cloned().zip(values));
            self.nodes(&block.body, &one)?;
            self.variables.truncate(scope);
        }
        Ok(())
    }

    /// Runs the commands of a pipeline, and sets its variables to the result.
    fn pipeline(&mut self, pipeline: &Pipeline, dot: &Value) -> Result<Value, String> {
        let mut result = None;
        for command in &pipeline.commands {
            result = Some(self.command(command, result, dot)?);
        }
        let value = result.ok_or("a function is missing")?;
        for name in &pipeline.variables {
            if pipeline.declares {
                self.variables.push((name.clone(), value.clone()));
                continue;
            }
            let known = self.variables.iter_mut().rev().find(|(known, _)| known == name);
            known.ok_or_else(|| format!("unknown variable ${name}"))?.1 = value.clone();
        }
        Ok(value)
    }

    /// Runs a command. `input` is the result of the previous one.
    fn command(
        &mut self,
        operands: &[Operand],
        input: Option<Value>,
        dot: &Value,
    ) -> Result<Value, String> {
        self.count()?;
        let (first, rest) = operands.split_first().ok_or("a function is missing")?;
        let mut arguments = Vec::new();
        for operand in rest {
            arguments.push(self.operand(operand, dot)?);
        }
        arguments.extend(input);
        match first {
            Operand::Function(name) => self.call(name, arguments),
            value if arguments.is_empty() => self.operand(value, dot),
            _ => Err("only a function can have arguments".to_owned()),
        }
    }

    fn operand(&mut self, operand: &Operand, dot: &Value) -> Result<Value, String> {
        let (source, fields) = match operand {
            Operand::Text(text) => return Ok(Value::Text(text.clone())),
            Operand::Number(number) => return Ok(Value::Number(*number)),
            Operand::Switch(switch) => return Ok(Value::Switch(*switch)),
            Operand::Function(name) => return self.call(name, Vec::new()),
            Operand::Value(source, fields) => (source, fields),
        };
        let value = match source {
            Source::Dot => dot.clone(),
            Source::Pipeline(pipeline) => self.pipeline(pipeline, dot)?,
            Source::Variable(name) if name.is_empty() => Value::Addresses(self.host.to_vec()),
            Source::Variable(name) => {
                let known = self.variables.iter().rev().find(|(known, _)| known == name);
                known.ok_or_else(|| format!("unknown variable ${name}"))?.1.clone()
            }
        };
        if fields.is_empty() { Ok(value) } else { field(&value, fields) }
    }

    fn call(&self, name: &str, arguments: Vec<Value>) -> Result<Value, String> {
        let value = match go_function(name, &arguments) {
            Some(result) => result,
            None => call(name, arguments, self.host),
        }?;
        if let Value::Text(text) = &value {
            check_length(text)?;
        }
        Ok(value)
    }
}

fn check_length(text: &str) -> Result<(), String> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!("the text is longer than {TEXT_BYTES_MAX} bytes"));
    }
    Ok(())
}

/// Returns whether a value counts as true: whether it is not empty and not zero.
fn is_true(value: &Value) -> bool {
    match value {
        Value::Addresses(all) => !all.is_empty(),
        Value::Address(_) => true,
        Value::Text(text) => !text.is_empty(),
        Value::Number(number) => *number != 0,
        Value::Switch(switch) => *switch,
    }
}

/// A field of an element of a list, by the names that they have in Go.
fn field(value: &Value, fields: &str) -> Result<Value, String> {
    match (value, fields.strip_prefix("Interface.").unwrap_or(fields)) {
        (Value::Address(one), "Name") => Ok(Value::Text(one.interface.clone())),
        (Value::Address(one), "MTU") => Ok(Value::Number(mtu(&one.interface))),
        (Value::Address(one), "SockAddr" | "SockAddr.String") => {
            attribute(one, "string").map(Value::Text)
        }
        (Value::Address(one), "SockAddr.NetIP" | "SockAddr.NetIP.String") => {
            Ok(Value::Text(one.address.to_string()))
        }
        _ => Err(format!("unknown field {fields:?}")),
    }
}

/// Calls a function of Go's template language; `None` if there is no such function for these
/// arguments.
fn go_function(name: &str, arguments: &[Value]) -> Option<Result<Value, String>> {
    let switch = |switch| Ok(Value::Switch(switch));
    let first = |wanted: bool| arguments.iter().find(|one| is_true(one) == wanted);
    Some(match (name, arguments) {
        ("and", [.., last]) => Ok(first(false).unwrap_or(last).clone()),
        ("or", [.., last]) => Ok(first(true).unwrap_or(last).clone()),
        ("not", [one]) => switch(!is_true(one)),
        ("eq", [one, others @ ..]) if !others.is_empty() => switch(others.contains(one)),
        ("ne", [one, other]) => switch(one != other),
        ("lt", [Value::Number(one), Value::Number(other)]) => switch(one < other),
        ("le", [Value::Number(one), Value::Number(other)]) => switch(one <= other),
        ("gt", [Value::Number(one), Value::Number(other)]) => switch(one > other),
        ("ge", [Value::Number(one), Value::Number(other)]) => switch(one >= other),
        ("len", [Value::Addresses(all)]) => length(all.len()),
        ("len", [Value::Text(text)]) => length(text.len()),
        ("index", [Value::Addresses(all), Value::Number(at)]) => {
            let one = usize::try_from(*at).ok().and_then(|at| all.get(at));
            one.cloned().map(Value::Address).ok_or_else(|| format!("there is no address {at}"))
        }
        ("slice", [Value::Addresses(all), Value::Number(from)]) => slice(all, *from, None),
        ("slice", [Value::Addresses(all), Value::Number(from), Value::Number(to)]) => {
            slice(all, *from, Some(*to))
        }
        ("print", all) => all.iter().map(Value::text).collect::<Result<_, _>>().map(Value::Text),
        ("printf", [Value::Text(format), values @ ..]) => printf(format, values).map(Value::Text),
        _ => return None,
    })
}

fn slice(all: &[HostAddress], from: i64, to: Option<i64>) -> Result<Value, String> {
    let index = |at| usize::try_from(at).unwrap_or(usize::MAX);
    let part = all.get(index(from)..to.map_or(all.len(), index));
    Ok(Value::Addresses(part.ok_or("'slice' reaches beyond the list")?.to_vec()))
}

fn length(length: usize) -> Result<Value, String> {
    i64::try_from(length).map(Value::Number).map_err(|error| error.to_string())
}

fn printf(format: &str, values: &[Value]) -> Result<String, String> {
    let wrong = || format!("the format {format:?} does not fit {} values", values.len());
    let mut values = values.iter();
    let mut text = String::new();
    let mut letters = format.chars();
    while let Some(letter) = letters.next() {
        if letter != '%' {
            text.push(letter);
            continue;
        }
        match letters.next() {
            Some('%') => text.push('%'),
            Some('s' | 'v' | 'd') => text.push_str(&values.next().ok_or_else(wrong)?.text()?),
            Some('x') => match values.next() {
                Some(Value::Number(number @ 0..)) => write!(text, "{number:x}").expect("a String"),
                _ => return Err(format!("%x in the format {format:?} needs a number from 0")),
            },
            _ => return Err(format!("the format {format:?} may only have %s, %v, %d, %x and %%")),
        }
    }
    if values.next().is_some() { Err(wrong()) } else { Ok(text) }
}

#[cfg(test)]
mod tests {
    use super::super::interfaces::network;
    use super::*;

    /// A host with a loopback interface, a default route, private networks and a public address.
    fn host() -> Vec<HostAddress> {
        let one = |interface: &str, text: &str, flags: &[&'static str], default| {
            let (address, bits) = network(text).unwrap();
            let interface = interface.to_owned();
            HostAddress { interface, address, bits, flags: flags.to_vec(), default }
        };
        let wire = ["up", "broadcast", "multicast"];
        vec![
            one("lo", "127.0.0.1/8", &["up", "loopback"], false),
            one("lo", "::1/128", &["up", "loopback"], false),
            one("eth0", "10.0.0.5/16", &wire, true),
            one("eth0", "10.9.0.5/24", &wire, true),
            one("eth0", "fe80::5/64", &wire, true),
            one("eth1", "192.168.7.5/8", &wire, false),
            one("eth1", "8.8.4.4/24", &wire, false),
            one("eth2", "172.16.0.9/12", &["broadcast"], false),
        ]
    }

    /// If the tests or the documentation of go-sockaddr 1.0.2 show a result, the same result is
    /// expected here.
    #[test]
    fn templates_select_addresses() {
        for (template, chosen) in [
            ("{{ GetPrivateIP }}", "10.0.0.5"),
            ("{{ range slice . 0x2 3 }}{{ .Interface.Name }}{{ end }}", "eth0"),
            ("{{ slice . 2 | attr `network` }}", "10.0.0.0"),
            ("{{ slice . 2 | attr `first_usable` }}", "10.0.0.1"),
            ("{{ slice . 2 | attr `last_usable` }}", "10.0.255.254"),
            ("{{ slice . 2 | attr `broadcast` }}", "10.0.255.255"),
            ("{{GetPublicIP}}", "8.8.4.4"),
            ("{{ GetPrivateIPs }}", "192.168.7.5 172.16.0.9 10.0.0.5 10.9.0.5"),
            ("{{ GetPublicIPs }}", "8.8.4.4"),
            (r#"{{ GetInterfaceIP "eth0" }}"#, "10.0.0.5"),
            (r#"{{ GetInterfaceIP "lo" }}"#, ""),
            (r#"{{ GetInterfaceIPs "eth0" }}"#, "10.0.0.5 10.9.0.5 fe80::5"),
            (
                r#"{{ GetAllInterfaces | include "network" "10.9.0.0/16" | attr "address" }}"#,
                "10.9.0.5",
            ),
            (
                r#"{{ GetAllInterfaces | include "name" "^eth" | include "flags" "up" | exclude "type" "IPv6" | sort "-address" | join "address" " " }}"#,
                "192.168.7.5 10.9.0.5 10.0.0.5 8.8.4.4",
            ),
            (
                r#"{{ GetAllInterfaces | exclude "name" "lo" | include "rfc" "1918|6598" | sort "size,name" | attr "string" }}"#,
                "192.168.7.5/8",
            ),
            (r#"{{ GetPrivateInterfaces | limit 1 | attr "name" }}"#, "eth0"),
            (r#"{{ GetPrivateInterfaces | offset -1 | attr "address" }}"#, "192.168.7.5"),
            (r#"{{ GetDefaultInterfaces | unique "name" | join "name" "," }}"#, "eth0"),
            (r#"{{ . | include "flags" "loopback" | attr `type` }}"#, "IPv4"),
            ("127.0.0.1 {{ GetPrivateIP }} ::1", "127.0.0.1 10.0.0.5 ::1"),
            ("a {{- GetPrivateIP -}} b", "a10.0.0.5b"),
            ("{{ GetPrivateIP }}:8301", "10.0.0.5:8301"),
            ("{{ GetInterfaceIP eth0 }}", "10.0.0.5"),
            ("{{ . | include `rfc` `4291` | join `address` ` ` }}", "::1 fe80::5"),
            ("{{ . | include `flags` `down` | join `address` ` ` }}", "172.16.0.9"),
            ("{{ . | include `network` `10.9.0.5` | join `address` ` ` }}", "10.9.0.5"),
            ("{{ printf `fd00::%x` 26 }}", "fd00::1a"),
            ("{{ GetAllInterfaces | include network 10.9.0.0/16 | attr address }}", "10.9.0.5"),
        ] {
            assert_eq!(fill(template, &host()).as_deref(), Ok(chosen), "{template}");
        }
    }

    #[test]
    fn templates_have_gos_blocks_and_variables() {
        for (template, chosen) in [
            (
                r#"{{ . | exclude "flags" "link-local unicast" | include "type" "IPv6" | join "address" " " }}"#,
                "::1",
            ),
            (
                r#"{{ . | include "flags" "global unicast" | include "name" "eth0" | join "address" " " }}"#,
                "10.0.0.5 10.9.0.5",
            ),
            (
                r#"{{ with $all := include "type" "IPv4" . | include "name" "^lo$" }}{{ range $all }}{{ .Name }} {{ .SockAddr }} {{ end }}{{ end }}"#,
                "lo 127.0.0.1/8 ",
            ),
            (
                r#"{{range $i, $e := GetPrivateInterfaces}}{{if $i}} {{end}}{{attr "address" $e}}{{end}}"#,
                "10.0.0.5 10.9.0.5 192.168.7.5",
            ),
            (
                r#"{{ if eq (GetInterfaceIP "wg0") "" }}{{ GetPrivateIP }}{{ else }}{{ GetInterfaceIP "wg0" }}{{ end }}"#,
                "10.0.0.5",
            ),
            (
                r#"{{ if include "name" "wg0" . }}a{{ else if include "name" "eth1" . }}{{ GetInterfaceIP "eth1" }}{{ else }}b{{ end }}"#,
                "192.168.7.5",
            ),
            (r#"{{ with GetInterfaceIP "wg0" }}{{ . }}{{ else }}::1{{ end }}"#, "::1"),
            (r#"{{ range include "name" "wg0" . }}a{{ else }}b{{ end }}"#, "b"),
            (r#"{{ GetPrivateIP | printf "%s:%d" "x" | print "a" }}"#, "ax:10.0.0.5"),
            (r#"{{ printf "%s:%d%%" GetPrivateIP 8301 }}"#, "10.0.0.5:8301%"),
            ("{{/* a */ -}} {{ $x := GetPrivateIP }}{{ $x = GetPublicIP }}{{ $x }}", "8.8.4.4"),
            (
                "{{ len . | eq 8 }} {{ and 1 0 }} {{ or 0 2 }} {{ not 1 }} {{ gt 2 1 }}",
                "true 0 2 false true",
            ),
            ("{{ (index . 2).Name }} {{ (index $ 2).SockAddr.NetIP }}", "eth0 10.0.0.5"),
            ("{{ `}}` }}", "}}"),
            (
                r#"{{ . | include "name" "lo" | math "address" "+2" | join "address" " " }}"#,
                "127.0.0.3 ::3",
            ),
            (
                r#"{{ . | include "name" "lo" | math "address" "-256" | attr "address" }}"#,
                "126.255.255.1",
            ),
            (
                r#"{{ . | include "name" "lo" | math "network" "+2" | join "address" " " }}"#,
                "127.0.0.2 ::1",
            ),
            (
                r#"{{ . | include "name" "lo" | math "network" "-2" | join "address" " " }}"#,
                "127.255.255.254 ::1",
            ),
            (r#"{{ GetPrivateInterfaces | math "network" "+1" | attr "address" }}"#, "10.0.0.1"),
            (r#"{{ GetPrivateInterfaces | math "mask" "8" | attr "string" }}"#, "10.0.0.0/8"),
        ] {
            assert_eq!(fill(template, &host()).as_deref(), Ok(chosen), "{template}");
        }
    }

    #[test]
    fn invalid_templates_are_refused() {
        for (template, why) in [
            ("{{ GetPrivateIP", "'}}' is missing"),
            ("{{ }}", "a function is missing"),
            ("{{ . || limit 1 }}", "a function is missing"),
            ("{{ Bogus }}", "unknown function \"Bogus\" with 0 arguments"),
            ("{{ GetInterfaceIP }}", "unknown function \"GetInterfaceIP\" with 0 arguments"),
            ("{{ GetAllInterfaces }}", "the result is a list of addresses: add 'attr' or 'join'"),
            (r#"{{ GetPrivateIP | attr "x" }}"#, "\"attr\" needs a list of addresses as its input"),
            (r#"{{ . | attr "x" }}"#, "unknown attribute \"x\""),
            (r#"{{ . | include "rfc" "1" }}"#, "RFC 1 is not supported"),
            (r#"{{ . | include "type" "x" }}"#, "\"x\" is not one of ip, ipv4, ipv6"),
            (r#"{{ . | include "name "#, "'\"' is missing"),
            ("{{ if . }}a", "{{end}} is missing"),
            ("{{ if . }}a{{ else }}", "{{end}} is missing"),
            ("a{{ end }}", "{{else}} or {{end}} without a block"),
            ("{{ (GetPrivateIP }}", "')' is missing"),
            ("{{ GetPrivateIP ) }}", "'}}' is missing before \") }}\""),
            ("{{ $x }}", "unknown variable $x"),
            ("{{ range GetPrivateIP }}{{ end }}", "'range' needs a list of addresses"),
            ("{{ range . }}{{ .Bogus }}{{ end }}", "unknown field \"Bogus\""),
            ("{{ range . }}{{ . }}{{ end }}", "the result is an interface: add 'attr'"),
            (r#"{{ printf "%q" 1 }}"#, "the format \"%q\" may only have %s, %v, %d, %x and %%"),
            (r#"{{ printf "%s" }}"#, "the format \"%s\" does not fit 0 values"),
            (
                r#"{{ . | math "address" "2" | attr "address" }}"#,
                "\"2\" is not a valid value for \"math\" \"address\"",
            ),
            (r#"{{ . | include "name }}"#, "'\"' is missing"),
            ("{{ . | offset 99 }}", "\"99\" is not a valid offset for 8 addresses"),
        ] {
            assert_eq!(fill(template, &host()), Err(why.to_owned()), "{template}");
        }
    }

    #[test]
    fn nested_ranges_and_texts_are_limited() {
        let template = format!("{}{}", "{{range $}}".repeat(9), "{{end}}".repeat(9));
        assert_eq!(fill(&template, &host()), Err(format!("more than {NODES_MAX} steps")));
        let doubled = format!(r#"{{{{$x := "a"}}}}{}"#, "{{$x = print $x $x}}".repeat(60));
        let repeated =
            format!("{{{{range $}}}}{{{{range $}}}}{}{{{{end}}}}{{{{end}}}}", "a".repeat(2000));
        for template in [doubled, repeated] {
            let why = format!("the text is longer than {TEXT_BYTES_MAX} bytes");
            assert_eq!(fill(&template, &host()), Err(why));
        }
    }

    #[test]
    fn a_text_without_templates_is_unchanged() {
        assert_eq!(expand("10.0.0.1 x}}").as_deref(), Ok("10.0.0.1 x}}"));
        assert_eq!(
            expand(r#"{{ GetInterfaceIPs "^lo$" }}"#).unwrap().split(' ').next(),
            Some("127.0.0.1")
        );
    }
}
