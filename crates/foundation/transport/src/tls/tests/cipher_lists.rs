//! Cipher lists and protocol versions, compared with `openssl ciphers`.

use super::super::ProtocolConfig;
use super::super::ciphers::Policy;
use super::openssl::OpenSsl;

fn policy(protocols: &str, ciphers: &str, ciphersuites: &str) -> Result<Policy, String> {
    let [protocols, ciphers, ciphersuites] = [protocols, ciphers, ciphersuites].map(str::to_owned);
    Policy::new(&ProtocolConfig { protocols, ciphers, ciphersuites })
        .map_err(|error| error.to_string())
}

fn names(policy: &Policy) -> Vec<String> {
    let names = policy.suites.iter().map(|suite| suite.suite().as_str().unwrap());
    names.map(|name| name.replace("TLS13_", "TLS_")).collect()
}

#[test]
fn lists_select_the_same_ciphers_as_in_openssl() {
    let openssl = OpenSsl::new();
    let available = names(&policy("", "", "").unwrap());
    let suites = "TLS_AES_128_CCM_SHA256:TLS_CHACHA20_POLY1305_SHA256:TLS_AES_128_GCM_SHA256";
    for list in [
        "ECDHE-RSA-AES128-GCM-SHA256:DHE-RSA-AES128-GCM-SHA256:ECDHE-ECDSA-CHACHA20-POLY1305",
        "DEFAULT:!MEDIUM",
        "DEFAULT@SECLEVEL=1",
        "HIGH:!aNULL:!MD5:!RSA:!SHA1:!SHA256:!SHA384",
        "EECDH+AESGCM:EDH+AESGCM:AES256+EECDH:AES256+EDH",
        "ECDH+CHACHA20:ECDH+AES128:RSA+AES:!3DES",
        "EECDH+aRSA;!CHACHA20,typo",
        "CHACHA20:AES256:+ECDSA:-aRSA+AES",
        "AES128:CHACHA20:-ALL:ALL",
        "!AES128:ALL",
        "AES128:AES256:CHACHA20:@STRENGTH",
        "ECDHE-RSA-AES256-SHA384",
        "ALL:!ECDHE",
    ] {
        let listed = openssl.run(&format!("ciphers -stdname -ciphersuites {suites} {list}"));
        let expected = listed.lines().filter_map(|line| line.split(' ').next());
        let expected: Vec<_> =
            expected.filter(|name| available.iter().any(|a| a == name)).collect();
        assert_eq!(names(&policy("", list, suites).unwrap()), expected, "{list}");
    }
}

#[test]
fn a_version_without_ciphers_is_disabled_or_rejected() {
    for (protocols, ciphers, suites, versions, cause) in [
        ("", "", "", 2, ""),
        ("TLSv1.2", "ECDHE+RSA+AESGCM", "", 1, ""),
        ("tlsv1.3", "AES128-SHA", "", 1, ""),
        ("", "AES128-SHA", "", 1, "TLS 1.2 is disabled"),
        ("", "", "TLS_AES_128_CCM_SHA256", 1, "TLS 1.3 is disabled"),
        ("TLSv1.1 TLSv1.2", "", "", 1, "1.1 are unsafe"),
        ("TLSv1.2", "AES128-SHA", "", 0, "ECDHE-RSA-AES128-GCM-SHA256"),
        ("", "RC4-MD5", "", 0, "'RC4-MD5' selects none"),
        ("", "", "typo", 0, "'typo' selects none"),
        ("", "ALL:@SECLEVEL=5", "", 0, "@SECLEVEL=5 is not supported"),
        ("TLSv1", "", "", 0, "1.1 are unsafe"),
        ("SSLv3", "", "", 0, "SSLv3"),
    ] {
        let (count, text) = policy(protocols, ciphers, suites)
            .map_or_else(|error| (0, error), |ok| (ok.versions.len(), ok.warnings.concat()));
        assert_eq!(count, versions, "{text}");
        assert!(text.contains(cause) && text.is_empty() == cause.is_empty(), "{text}");
    }
}
