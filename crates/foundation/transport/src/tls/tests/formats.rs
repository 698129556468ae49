//! Certificate and key files as OpenSSL and editors write them.

use super::super::{Acceptor, Pair};
use super::exchange;
use super::openssl::{CA, LEAF, OpenSsl};

/// Returns the error that loading the pair gives, or "" after a successful handshake with it.
fn load(openssl: &OpenSsl, certificate: &str, key: &str, password: &str, ca_file: &str) -> String {
    let certificate = openssl.path(certificate);
    let key = openssl.path(key);
    let pair = Pair { certificate, key, password: password.into() };
    let (server, client) = openssl.both_sides(pair, ca_file);
    if let Err(error) = Acceptor::new(&server) {
        return error.to_string();
    }
    assert_eq!(exchange(&server, &client, None, b"PING"), Ok(()));
    String::new()
}

#[test]
fn encrypted_keys() {
    let openssl = OpenSsl::new();
    openssl.run("genpkey -algorithm RSA -out rsa.key");
    openssl.run("ecparam -genkey -name secp384r1 -out ec.key");
    for name in ["rsa", "ec"] {
        openssl.issue(name, "", LEAF, "");
    }
    assert_eq!(load(&openssl, "ec.crt", "ec.key", "unused", "ec.crt"), "");
    for (name, command, cause) in [
        ("rsa", "pkcs8 -topk8 -v2 des3", ""),
        ("ec", "pkcs8 -topk8 -v2 aes128 -v2prf hmacWithSHA1", ""),
        ("ec", "pkcs8 -topk8 -v1 PBE-SHA1-3DES", ""),
        ("ec", "pkcs8 -topk8 -v1 PBE-SHA1-2DES", ""),
        ("rsa", "rsa -traditional -des3", ""),
        ("rsa", "rsa -traditional -aes256", ""),
        ("ec", "ec -aes128", ""),
        ("ec", "ec -aes192", ""),
        ("ec", "ec -camellia128", "not supported (CAMELLIA-128-CBC); convert it"),
        ("ec", "pkcs8 -topk8 -v2 camellia128", "convert it"),
    ] {
        openssl.run(&format!("{command} -in {name}.key -passout pass:sécret -out locked"));
        let certificate = format!("{name}.crt");
        let load = |password| load(&openssl, &certificate, "locked", password, &certificate);
        let error = load("sécret");
        assert!(
            error.contains(cause) && error.is_empty() == cause.is_empty(),
            "{command}: {error}"
        );
        assert!(load("").contains("no password"), "{command}");
        assert!(!cause.is_empty() || load("wrong").contains("password is wrong"), "{command}");
    }
}

#[test]
fn pem_files_from_other_systems() {
    let openssl = OpenSsl::new();
    openssl.issue("root", "", CA, "");
    openssl.issue("leaf", "root", LEAF, "");
    let text = |name: &str| String::from_utf8(openssl.read(name)).unwrap();
    for (before, line_end, after) in [
        (&b"\xef\xbb\xbf"[..], "\r\n", &b""[..]),
        (b"Bag Attributes\n    friendlyName: Z\xfcrich\n", "\n", b""),
        (b"", " \t\n", b"\xff\0 trailing text"),
        (b"#-----BEGIN CERTIFICATE-----\n#AAAA\n#-----END CERTIFICATE-----\n", "\n", b""),
    ] {
        let convert =
            |name| [before, text(name).replace('\n', line_end).as_bytes(), after].concat();
        openssl.write("ca", convert("root.crt"));
        openssl.write("both", [convert("leaf.crt"), b"\n".into(), convert("leaf.key")].concat());
        assert_eq!(load(&openssl, "both", "both", "", "ca"), "", "{before:?}");
    }
    openssl.run("x509 -in leaf.crt -trustout -setalias leaf -out trusted");
    openssl.write("old-label", text("root.crt").replace("CERTIFICATE", "X509 CERTIFICATE"));
    assert_eq!(load(&openssl, "trusted", "leaf.key", "", "old-label"), "");
    openssl.run("x509 -in leaf.crt -outform DER -out der");
    openssl.write("utf16", b"\xff\xfe-\0-\0");
    openssl.write("truncated", &text("leaf.crt")[..200]);
    for (file, cause) in [("der", "PEM format"), ("utf16", "UTF-16"), ("truncated", "no END line")]
    {
        assert!(load(&openssl, file, "leaf.key", "", "root.crt").contains(cause), "{file}");
    }
}
