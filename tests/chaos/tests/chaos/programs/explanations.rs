//! The explanations of real runs.

use redlock::testing::servers::RedisServer;

use super::run::Run;

#[test]
#[ignore = "second tier: depends on chance"]
fn a_key_without_a_ttl_is_listed() {
    // Each client enters twice, and then one of them keeps the key.
    let script = r#"
        use_node
        redis() { echo "$*" >&4; read -r reply <&4; }
        while sleep 0.05; do
            redis SETNX job $$
            [[ $reply == :1* ]] || continue
            report enter job; report leave
            (( ++holds < 2 )) && redis DEL job
        done"#;

    let options = "--for 3s --ttl 200ms --timeout 5s --clients 2 --faults delay";
    let result = Run::script(options, script).expect(1, "failed");

    let violation = &result["violations"][0];
    assert_eq!(result["cause"]["kind"], "no_ttl");
    let key = &violation["explanation"]["blocking_keys"][0];
    assert!(key["key"] == "job" && key["ttl_millis"].is_null(), "{key}");
    let waited = result["duration_seconds"].as_f64().unwrap() - violation["at_seconds"].as_f64().unwrap();
    assert!(waited >= 5.0, "the duration includes the wait after the faults");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn traffic_stays_text_without_passwords() {
    let server = RedisServer::start().unwrap();
    server.command(&["ACL", "SETUSER", "app", "on", ">hunter2", "~*", "&*", "+@all"]).unwrap();
    let script = r#"
        exec 3<>"/dev/tcp/${CHAOS_REPORT/://}" 4<>"/dev/tcp/${CHAOS_NODES/://}"
        report() { echo "$*" >&3; read -r _ <&3; }
        redis() { printf '%s\r\n' "$*" >&4; read -r _ <&4; }
        while :; do
            redis AUTH app "$PASSWORD"; redis AUHT "$OTHER"; redis MIGRATE job "$OTHER"
            value="$MARKUP$$"
            printf '*5\r\n$3\r\nSET\r\n$3\r\njob\r\n$%d\r\n%s\r\n$2\r\nPX\r\n$5\r\n60000\r\n' \
                $(( ${#value} + 6 )) "$value"$'\e[2J\xff\a' >&4; read -r _ <&4
            redis SET job:note "$PASSWORD,redis://app:$OTHER@host"
            report enter job; sleep 0.2; report leave
        done"#;

    let options = format!(
        "--fleet redis://app:hunter2@{} --clients 2 --faults delay --for 3m --fail-fast",
        server.address()
    );
    let variables = [("PASSWORD", "hunter2"), ("OTHER", "swordfish"), ("MARKUP", "<img src=x>")];
    let mut run = Run::start(&options, &["bash", "-c", script], &variables);
    assert_eq!(run.expect(1, "failed")["cause"]["kind"], "set_without_nx");

    let (json, page) = (run.read("stdout"), run.read("report.html"));
    for output in [&json, &page] {
        assert!(
            output.contains("***,redis://app:***@host") && output.contains("u{1b}[2J\u{fffd}"),
            "{output}"
        );
        for text in ["hunter2", "swordfish", "\u{1b}", "\\u001b", "\u{7}"] {
            assert!(!output.contains(text), "{text:?}");
        }
    }
    assert!(page.contains("&lt;img src=x&gt;") && !page.contains("<img"));
}
