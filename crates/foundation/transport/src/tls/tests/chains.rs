//! Chain verification, compared with `openssl verify`.

use super::super::chain::Purpose;
use super::super::signature::RSA_BITS_MIN;
use super::super::x509::X509;
use super::super::{
    Acceptor, Authorities, Connector, ProtocolConfig, ServerTlsOptions, files, names, pem,
};
use super::openssl::{CA, LEAF, OpenSsl};
use super::{exchange, sockets};
use base::random::Random;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use std::fs;

/// Verification takes place in 2 days, when certificates made with `-days 1` have expired.
fn later_s() -> u64 {
    UnixTime::now().as_secs() + 2 * 86_400
}

fn der(openssl: &OpenSsl, name: &str) -> Vec<u8> {
    pem::read(&openssl.path(&format!("{name}.crt"))).unwrap()[0].decode().unwrap()
}

/// Verifies `chain`, a space-separated list that starts with the leaf. Returns the error, or "".
fn verify(openssl: &OpenSsl, trusted: &Authorities, chain: &str, purpose: Purpose) -> String {
    let chain: Vec<CertificateDer<'_>> =
        chain.split(' ').map(|name| der(openssl, name).into()).collect();
    let store = files::authorities(trusted, RSA_BITS_MIN).unwrap();
    let result = store.verify(&X509::parse(&chain[0]).unwrap(), &chain[1..], purpose, later_s());
    result.err().map(|error| error.to_string()).unwrap_or_default()
}

/// Checks that Redoubt and OpenSSL both accept the chain if `cause` is empty, or else both reject it.
#[track_caller]
fn check_for(openssl: &OpenSsl, trusted: &str, chain: &str, purpose: Purpose, cause: &str) {
    openssl.bundle("trusted.pem", trusted);
    openssl.bundle("chain.pem", chain);
    let error = verify(openssl, &openssl.trusting("trusted.pem"), chain, purpose);
    assert!(error.contains(cause) && error.is_empty() == cause.is_empty(), "{cause:?}: {error:?}");
    let purpose = if purpose == Purpose::Client { "sslclient" } else { "sslserver" };
    let oracle = openssl.try_run(&format!(
        "verify -trusted trusted.pem -untrusted chain.pem -purpose {purpose} -auth_level 2 \
         -attime {} chain.pem",
        later_s()
    ));
    assert_eq!(oracle.status.success(), cause.is_empty(), "{cause:?}: {oracle:?}");
}

#[track_caller]
fn check(openssl: &OpenSsl, trusted: &str, chain: &str, cause: &str) {
    check_for(openssl, trusted, chain, Purpose::Client, cause);
}

#[test]
fn the_extensions_of_a_leaf_restrict_it() {
    let openssl = OpenSsl::new();
    openssl.issue("root", "", CA, "");
    for (extensions, as_client, as_server) in [
        (CA, "", ""),
        ("certificatePolicies=critical,1.2.3.4", "", ""),
        ("2.25.329800735698586629295641978511506172918=ASN1:NULL", "", ""),
        ("1.2.3.4=critical,ASN1:NULL", "unhandled critical", "unhandled critical"),
        ("extendedKeyUsage=serverAuth", "extendedKeyUsage", ""),
        ("extendedKeyUsage=clientAuth", "", "extendedKeyUsage"),
        ("extendedKeyUsage=anyExtendedKeyUsage", "extendedKeyUsage", "extendedKeyUsage"),
        ("keyUsage=keyEncipherment", "keyUsage", ""),
        ("keyUsage=keyCertSign", "keyUsage", "keyUsage"),
        ("nsCertType=server", "nsCertType", ""),
        ("nsCertType=critical,client", "", "nsCertType"),
    ] {
        openssl.issue("leaf", "root", extensions, "");
        check_for(&openssl, "root", "leaf", Purpose::Client, as_client);
        check_for(&openssl, "root", "leaf", Purpose::Server, as_server);
    }
}

#[test]
fn only_a_valid_ca_can_sign() {
    let openssl = OpenSsl::new();
    openssl.issue("root", "", CA, "");
    for (extensions, options, as_root, as_intermediate) in [
        (CA, "", "", ""),
        (CA, "-days 1", "expired", "expired"),
        (LEAF, "", "CA:FALSE", "CA:FALSE"),
        ("subjectAltName=DNS:a", "", "no basicConstraints", "no basicConstraints"),
        ("keyUsage=keyCertSign", "", "", "no basicConstraints"),
        (&format!("{CA} keyUsage=digitalSignature"), "", "keyCertSign", "keyCertSign"),
        (&format!("{CA} extendedKeyUsage=serverAuth"), "", "extendedKeyUsage", "extendedKeyUsage"),
        (&format!("{CA} policyConstraints=critical,inhibitPolicyMapping:0"), "", "", ""),
    ] {
        openssl.issue("ca", "", extensions, options);
        openssl.issue("leaf", "ca", LEAF, "");
        check(&openssl, "root ca", "leaf", as_root);
        openssl.issue("ca", "root", extensions, options);
        openssl.issue("leaf", "ca", LEAF, "");
        check(&openssl, "root", "leaf ca", as_intermediate);
        check(&openssl, "root ca", "leaf", as_intermediate);
    }
}

#[test]
fn every_certificate_in_the_chain_is_checked() {
    let openssl = OpenSsl::new();
    openssl.issue("old", "", CA, "-days 1 -subj /CN=root");
    fs::copy(openssl.path("old.key"), openssl.path("root.key")).unwrap();
    openssl.issue("root", "", &format!("{CA},pathlen:1"), "");
    openssl.issue("forged", "", CA, "-subj /CN=root");
    openssl.issue("upper", "root", CA, "");
    openssl.issue("lower", "upper", CA, "");
    for issuer in ["upper", "lower", "forged"] {
        openssl.issue(&format!("of-{issuer}"), issuer, LEAF, "");
    }
    openssl.issue("self", "", LEAF, "");
    openssl.issue("brief", "", LEAF, "-days 1");
    for (trusted, chain, cause) in [
        ("root", "of-upper lower root upper", ""),
        ("root", "of-upper", "no trusted CA"),
        ("root", "of-forged forged", "no trusted CA"),
        ("root", "of-lower lower upper", "pathlen"),
        ("old upper", "of-upper", "\"CN=root\": it expired"),
        ("old root", "of-upper upper", ""),
        ("self", "self", ""),
        ("root", "self", "no trusted CA"),
        ("brief", "brief", "expired"),
    ] {
        check(&openssl, trusted, chain, cause);
    }
    // Unlike in OpenSSL, a trusted certificate needs no root.
    for trusted in ["upper.crt", "of-upper.crt"] {
        assert_eq!(verify(&openssl, &openssl.trusting(trusted), "of-upper", Purpose::Client), "");
    }
    for (option, cause) in [
        ("-addtrust clientAuth", ""),
        ("-addtrust serverAuth", "trust setting"),
        ("-addreject clientAuth", "trust setting"),
    ] {
        openssl.run(&format!("x509 -in root.crt -trustout {option} -out marked.crt"));
        check(&openssl, "marked", "of-upper upper", cause);
    }
}

#[test]
fn name_constraints_are_enforced() {
    let openssl = OpenSsl::new();
    for (constraint, inside, outside) in [
        ("permitted;DNS:example.com", "DNS:db.Example.com", "DNS:badexample.com"),
        ("excluded;DNS:.example.com", "DNS:example.com", "DNS:a.org,DNS:db.example.com"),
        ("permitted;URI:.example.com", "URI:spiffe://a.example.com/db", "URI:spiffe://a.org/db"),
        ("permitted;IP:10.0.0.0/255.0.0.0", "IP:10.1.2.3,DNS:a", "IP:11.1.2.3"),
        ("permitted;IP:10.0.0.0/255.0.0.0", "DNS:a", "IP:::1"),
        ("permitted;email:example.com", "email:a@example.com", "email:a@b.example.com"),
    ] {
        openssl.issue("root", "", &format!("{CA} nameConstraints=critical,{constraint}"), "");
        for (names, cause) in [(inside, ""), (outside, "name constraints")] {
            openssl.issue("leaf", "root", &format!("subjectAltName={names}"), "");
            check(&openssl, "root", "leaf", cause);
        }
    }
    let constraints = "nameConstraints=permitted;dirName:team,permitted;DNS:a.com [team] O=Team";
    openssl.issue("root", "", &format!("{CA} {constraints}"), "");
    for (subject, cause) in [
        ("/O=team/CN=db.a.com", ""),
        ("/O=Other/CN=db", "name constraints"),
        ("/O=Team/CN=db.b.com", "name constraints"),
    ] {
        openssl.issue("leaf", "root", LEAF, &format!("-subj {subject}"));
        check(&openssl, "root", "leaf", cause);
    }
}

#[test]
fn key_types_and_signatures() {
    let openssl = OpenSsl::new();
    for (name, algorithm) in [
        ("rsa", "RSA"),
        ("pss", "RSA-PSS"),
        ("ed25519", "ED25519"),
        ("p521", "EC -pkeyopt ec_paramgen_curve:P-521"),
    ] {
        openssl.run(&format!("genpkey -algorithm {algorithm} -out {name}.key"));
        openssl.issue(name, "", CA, "");
        openssl.issue("leaf", name, LEAF, "");
        check(&openssl, name, "leaf", "");
        let (server, client) = openssl.both_sides(openssl.pair(name), &format!("{name}.crt"));
        assert_eq!(exchange(&server, &client, None, b"PING"), Ok(()), "{name}");
        if name != "pss" {
            let protocol_config =
                ProtocolConfig { protocols: "TLSv1.2".into(), ..ProtocolConfig::default() };
            let server = ServerTlsOptions { protocol_config, ..server };
            assert_eq!(exchange(&server, &client, None, b"PING"), Ok(()), "{name}");
        }
    }
    for (options, cause) in [
        ("-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max", ""),
        ("-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:20 -sha384", ""),
        ("-sha3-256", ""),
        ("-set_serial 0x0102030405060708091011121314151617181920212223", ""),
        ("-sha1", "SHA-1, which is unsafe"),
    ] {
        openssl.issue("leaf", "rsa", LEAF, options);
        check(&openssl, "rsa", "leaf", cause);
    }
    openssl.run("genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:1024 -out weak.key");
    openssl.issue("weak", "rsa", CA, "");
    openssl.issue("leaf", "weak", LEAF, "");
    check(&openssl, "rsa", "weak", "1024 bits");
    check(&openssl, "rsa", "leaf weak", "1024 bits");
    let (server, _) = openssl.both_sides(openssl.pair("weak"), "rsa.crt");
    assert!(Acceptor::new(&server).unwrap_err().to_string().contains("1024 bits"));
    let (mut server, client) = openssl.both_sides(openssl.pair("rsa"), "rsa.crt");
    server.protocol_config.ciphers = "DEFAULT@SECLEVEL=3".into();
    assert!(format!("{:?}", exchange(&server, &client, None, b"PING")).contains("at least 3072"));
}

#[test]
fn host_names_match_as_in_openssl() {
    let openssl = OpenSsl::new();
    let alternatives = "DNS:db.example,DNS:*.a.example,DNS:*.com,IP:10.0.0.1,IP:::1";
    openssl.issue("leaf", "", &format!("subjectAltName={alternatives}"), "");
    let leaf = X509::parse(&der(&openssl, "leaf")).unwrap();
    for host in "DB.example x.db.example x.a.example a.example y.x.a.example x.com leaf 10.0.0.1 \
                 10.0.0.2 ::1"
        .split(' ')
    {
        let name = ServerName::try_from(host).unwrap();
        let option = if matches!(name, ServerName::IpAddress(_)) { "ip" } else { "hostname" };
        let oracle =
            openssl.try_run(&format!("verify -trusted leaf.crt -verify_{option} {host} leaf.crt"));
        assert_eq!(names::matches_host(&leaf, &name), oracle.status.success(), "{host}");
    }
}

#[test]
fn a_ca_directory_is_read_by_hash_names() {
    let openssl = OpenSsl::new();
    fs::create_dir(openssl.path("cas")).unwrap();
    for name in ["current", "renamed", "added"] {
        openssl.issue(name, "", CA, "");
        openssl.issue(&format!("of-{name}"), name, LEAF, "");
    }
    let trusted = Authorities { file: None, directory: Some(openssl.path("cas")) };
    let accepted = || {
        ["of-current", "of-renamed", "of-added"]
            .map(|leaf| verify(&openssl, &trusted, leaf, Purpose::Client).is_empty())
    };
    openssl.bundle("cas/current.pem", "current");
    openssl.bundle("cas/renamed.crt.disabled", "renamed");
    assert_eq!(accepted(), [true, false, false], "without hash names");
    openssl.run("rehash cas");
    openssl.bundle("cas/added.crt", "added");
    assert_eq!(accepted(), [true, false, false]);
    openssl.run("rehash cas");
    assert_eq!(accepted(), [true, false, true]);
}

#[test]
fn both_sides_complete_their_chain_from_the_ca_file() {
    let openssl = OpenSsl::new();
    openssl.issue("root", "", CA, "");
    openssl.issue("upper", "root", CA, "");
    openssl.issue("namesake", "root", CA, "-subj /CN=lower -days 90");
    openssl.issue("lower", "upper", CA, "");
    openssl.issue("leaf", "lower", LEAF, "");
    openssl.issue("peer", "root", LEAF, "");
    openssl.bundle("bundle.pem", "namesake upper root lower");
    let (server, client) = openssl.both_sides(openssl.pair("leaf"), "bundle.pem");
    let (peer_server, peer_client) = openssl.both_sides(openssl.pair("peer"), "root.crt");
    assert_eq!(exchange(&server, &peer_client, None, b"PING"), Ok(()));
    assert_eq!(exchange(&peer_server, &client, None, b"PING"), Ok(()));
    let server = ServerTlsOptions { client_auth: super::ClientAuth::Disabled, ..server };
    assert_eq!(exchange(&server, &peer_client, None, b"PING"), Ok(()));
}

#[test]
fn the_certificate_request_lists_no_ca() {
    let openssl = OpenSsl::new();
    openssl.issue("listed-ca", "", CA, "");
    openssl.issue("leaf", "", LEAF, "");
    let (mut server, client) = openssl.both_sides(openssl.pair("leaf"), "listed-ca.crt");
    // TLS 1.2 does not encrypt the request.
    server.protocol_config.protocols = "TLSv1.2".into();
    let (one, plain) = sockets();
    let (far, other) = sockets();
    Connector::new(&client).unwrap().connect(other, None).unwrap().write(b"PING").unwrap();
    let mut hello = Vec::with_capacity(4096);
    let mut reply = Vec::with_capacity(4096);
    far.read(&mut hello).unwrap();
    plain.write(&hello).unwrap();
    Acceptor::new(&server).unwrap().accept(one).unwrap().read(&mut Vec::new()).unwrap();
    plain.read(&mut reply).unwrap();
    assert!(reply.ends_with(&[14, 0, 0, 0]), "the reply must include ServerHelloDone");
    assert!(!String::from_utf8_lossy(&reply).contains("listed-ca"));
}

#[test]
fn a_damaged_certificate_is_never_accepted() {
    let openssl = OpenSsl::new();
    openssl.issue("root", "", &format!("{CA} nameConstraints=permitted;DNS:a"), "");
    openssl.issue("leaf", "root", "subjectAltName=DNS:a,URI:b://c keyUsage=digitalSignature", "");
    let store = files::authorities(&openssl.trusting("root.crt"), RSA_BITS_MIN).unwrap();
    let intact = der(&openssl, "leaf");
    let mut random = Random::from_seed(1);
    for at in (0..intact.len()).cycle().take(3 * intact.len()) {
        let mut damaged = intact.clone();
        damaged[at] ^= 1 << random.below(8);
        let accepted = X509::parse(&damaged)
            .is_ok_and(|leaf| store.verify(&leaf, &[], Purpose::Client, later_s()).is_ok());
        assert!(!accepted, "byte {at}");
    }
}
