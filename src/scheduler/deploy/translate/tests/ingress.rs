//! `x-ingress`.

use fleet_types::Image;
use fleet_types::ingress::{Bundle, Tls};

use super::folder::{Folder, at_home};
use crate::translate::project::Context;

/// A certificate that has signed itself, from 2020 to 2060.
fn certificate(name: &str) -> Bundle {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut parameters = rcgen::CertificateParams::new([name.to_owned()]).unwrap();
    parameters.not_before = rcgen::date_time_ymd(2020, 1, 1);
    parameters.not_after = rcgen::date_time_ymd(2060, 1, 1);
    Bundle { chain: parameters.self_signed(&key).unwrap().pem(), key: key.serialize_pem() }
}

#[test]
#[rustfmt::skip]
fn each_form_gives_routes_and_leaves_the_template_alone() {
    let folder = Folder::new();
    let image = Image { id: "sha256:1".to_owned(), ports: [3000].into(), ..Image::default() };
    let context = Context { images: [("a".to_owned(), image)].into(), ..at_home() };
    for (keys, rest, expected) in [
        ("x-ingress: Shop.Example.com.", "", "https://shop.example.com a.p_default:3000"),
        ("x-ingress: [bücher.example], expose: [81]", "", "https://xn--bcher-kva.example a.p_default:81"),
        ("x-ingress: a.b, ports: ['1:80', '2:443']", "", "https://a.b a.p_default:80"),
        ("x-ingress: {host: a.b, path: /x/y/, port: '82', tls: off}", "", "http://a.b/x/y a.p_default:82"),
        ("x-ingress: [{host: a.b, path: /, tls: false}, c.d]", "", "http://a.b a.p_default:3000 https://c.d a.p_default:3000"),
        ("x-ingress: a.b, networks: [all]", "networks: {all: {external: true}}", "https://a.b p-a.all:3000"),
    ] {
        let translated = folder.translate(keys, rest, &context).unwrap();
        let routes = translated.deployment.services["a"].service.routes.iter();
        let routes: Vec<_> = routes.map(|route| format!("{} {}:{}", route.url(), route.target, route.port)).collect();
        assert_eq!(routes.join(" "), expected);
    }
    assert_eq!(folder.template("x-ingress: a.b", ""), folder.template("", ""));
}

#[test]
#[rustfmt::skip]
fn what_is_no_plain_name_or_path_is_refused_with_its_line() {
    let folder = Folder::new();
    let (own, other) = (certificate("a.b"), certificate("a.b"));
    folder.write("cert", &own.chain);
    folder.write("key", &own.key);
    folder.write("other", &other.key);
    for (value, text) in [
        ("'a.*.b'", "no host name"),
        ("{host: '*.b', tls: {cert_file: cert, key_file: key}}", "not for *.b"),
        ("{host: a.b, allow: []}", "neither an IP address"),
        ("{host: a.b, allow: null}", "neither an IP address"),
        ("{host: a.b, allow: [10.0.0.0/33]}", "neither an IP address"),
        ("{host: a.b, basic_auth: null}", "an entry in secrets"),
        ("{host: a.b, basic_auth: 'a:b'}", "an entry in secrets"),
        ("{host: a.b, sticky: maybe}", "true or false"),
        ("{host: a.b, inherit: never}", "true or false"),
        ("{host: a.b, redirect: A.b/c}", "leads back"),
        ("{host: a.b, redirect: '{env.HOME}'}", "redirect takes"),
        ("{host: a.b, redirect: 'c.d/?e'}", "redirect takes"),
        ("{host: a.b, redirect: c.d, port: 1}", "takes no port"),
        ("{host: a.b, forward_auth: null}", "forward_auth takes"),
        ("{host: a.b, forward_auth: {service: a, port: 1, path: /x, header: [b]}}", "unknown field `header`"),
        ("{host: a.b, forward_auth: {service: absent, path: /x}}", "no service absent"),
        ("{host: a.b, forward_auth: {service: other/login, path: /x}}", "needs the port"),
        ("{host: a.b, forward_auth: {service: a, port: 1, path: '/{env.HOME}'}}", "path takes one"),
        ("{host: a.b, forward_auth: {service: a, port: 1, path: /x, login: //c.d}}", "path takes one"),
        ("{host: a.b, forward_auth: {service: a, port: 1, path: /x, headers: [cookie]}}", "no header"),
        ("{host: a.b, strip_path: true}", "no path to strip"),
        ("{host: a.b, scheme: ftp}", "http or https"),
        ("{host: a.b, verify: false}", "need scheme: https"),
        ("{host: a.b, scheme: https, verify: false, ca_secret: c}", "would not use it"),
        ("{host: a.b, scheme: https, server_name: '{env.HOME}'}", "takes a host name"),
        ("{host: a.b, headers: {'{a}': b}}", "no header"),
        ("{host: a.b, request_headers: {Content-Length: 1}}", "no header"),
        (r#"{host: a.b, headers: {a: "b\nc"}}"#, "one line"),
        ("'{env.HOME}'", "no host name"),
        ("'https://a.b'", "no host name"),
        ("'a.b:443'", "no host name"),
        ("a.b/c", "no host name"),
        ("a..b", "no host name"),
        ("10.0.0.1", "no host name"),
        ("'a.b／c'", "no host name"),
        ("7", "takes host names"),
        ("{host: a.b, prot: 1}", "unknown field `prot`"),
        ("{host: a.b, path: '/x/*'}", "no path"),
        ("{host: a.b, path: '/{x}'}", "no path"),
        ("{host: a.b, path: /x/../y}", "no path"),
        ("{host: a.b, path: x}", "no path"),
        ("{host: a.b, path: /1/2/3/4/5}", "no path"),
        ("{host: a.b, port: 65536}", "no port"),
        ("a.b, expose: [1, 2]", "needs a port"),
        ("[a.b, A.b]", "twice"),
        ("a.b, network_mode: host", "needs a network"),
        ("{host: a.b, tls: maybe}", "tls must be"),
        ("{host: a.b, tls: {cert_file: cert}}", "tls must be"),
        ("{host: a.b, tls: {cert_file: absent, key_file: key}}", "absent can't be read"),
        ("{host: a.b, tls: {cert_file: cert, key_secret: absent}}", "absent doesn't exist"),
        ("{host: a.b, tls: {cert_file: key, key_file: key}}", "certificate is not in PEM"),
        ("{host: a.b, tls: {cert_file: cert, key_file: other}}", "doesn't belong"),
        ("{host: c.d, tls: {cert_file: cert, key_file: key}}", "not for c.d"),
    ] {
        let error = folder.translate(&format!("x-ingress: {value}"), "", &at_home()).unwrap_err();
        let error = error.to_string();
        assert!(error.contains(text) && error.contains("compose.yaml:3"), "{value}: {error}");
    }
}

#[test]
fn a_route_inherits_unless_it_declines() {
    for (key, expected) in [("", false), (", inherit: true", false), (", inherit: false", true)] {
        let keys = format!("x-ingress: {{host: a.b, path: /x{key}}}");
        let deployment = Folder::new().translate(&keys, "", &at_home()).unwrap().deployment;
        assert_eq!(deployment.services["a"].service.routes[0].inherits_nothing, expected, "{key}");
    }
}

#[test]
fn an_own_key_is_in_neither_the_record_nor_the_template() {
    let (folder, own) = (Folder::new(), certificate("*.a.b"));
    folder.write("cert", &own.chain);
    folder.write("key", &own.key);
    let keys = "x-ingress: {host: w.a.b, tls: {cert_file: ./cert, key_secret: key}}";
    let translated = folder.translate(keys, "secrets: {key: {file: ./key}}", &at_home()).unwrap();
    let definition = &translated.deployment.services["a"];
    let Tls::Own { id, .. } = &definition.service.routes[0].tls else { panic!() };
    assert_eq!(translated.deployment.certificates[id], own);
    assert_eq!(definition.template, folder.template("", ""));
    assert!(!serde_json::to_string(definition).unwrap().contains("PRIVATE"));
}

#[test]
fn users_are_hashes_from_a_secret() {
    let (folder, hash) = (Folder::new(), format!("$2y$05${}", "x".repeat(53)));
    let translate = |users: &str| {
        folder.write("users", users);
        let keys = "x-ingress: {host: a.b, basic_auth: staff}";
        folder.translate(keys, "secrets: {staff: {file: ./users}}", &at_home())
    };
    let deployment =
        translate(&format!("\u{feff}# staff\r\nada:{hash}\r\n\r\n")).unwrap().deployment;
    let definition = &deployment.services["a"];
    assert_eq!(definition.service.routes[0].options.new_users.as_ref().unwrap().0["ada"], hash);
    for (users, text) in [
        (String::new(), "between 1 and"),
        ("ada:xxxxxxxx".to_owned(), "line 1 "),
        (format!("{{env.A}}:{hash}"), "line 1 "),
        (format!("ada:{}", hash.replace("05", "31")), "line 1 "),
        (format!("ada:{hash}\nada:{hash}"), "line 2 "),
    ] {
        let error = translate(&users).unwrap_err().to_string();
        assert!(error.contains(text) && !error.contains("xxxxxxxx"), "{error}");
    }
}
