//! A catalogue with each kind of malformed or hostile reply.

use std::time::Duration;

use redlock_testkit::hostile::Treatment;

/// Replies that are invalid for every request of ours. Two spaces separate them, and `¶` ends a
/// line.
const LIES: &[&str] = &[
    // Other types.
    "+OK¶  -ERR¶  -¶  :0¶  $-1¶  $0¶¶  *-1¶  *0¶  _¶  #t¶  ,nan¶  ,inf¶  (99999999999999999999999999¶",
    "%1¶:0¶:1700000000000000¶  ~2¶:0¶:1700000000000000¶  =7¶txt:abc¶  !5¶ERR x¶",
    // Numbers that our scripts never return.
    "*2¶:0¶:-1¶  *2¶:0¶:0¶  *2¶:0¶:9223372036854775807¶  *2¶:0¶:-9223372036854775808¶",
    "*2¶:0¶:99999999999999999999¶  *2¶:0¶,1.7e15¶  *2¶,0¶,nan¶  *2¶$1¶0¶$16¶1700000000000000¶",
    "*3¶:0¶:1700000000000000¶:0¶  *3¶:0¶:1700000000000000¶:-7¶",
    "*3¶:0¶:1700000000000000¶:9007199254740993¶  *3¶:0¶:1700000000000000¶$-1¶",
    "*3¶:1¶:1700000000000000¶:-9¶  *2¶:77¶:1700000000000000¶",
    // Too few, too many, nested. A grant that is nested only once is the true reply to a batch of
    // one.
    "*1¶:0¶  *5¶:0¶:1700000000000000¶:1¶:1¶:1¶  *1¶*1¶*2¶:0¶:1700000000000000¶",
    "*2¶*1¶:0¶*1¶:1700000000000000¶",
    // Redirects and other errors.
    "-MOVED 0 127.0.0.1:1¶  -MOVED¶  -MOVED 99999999 :::::¶  -ASK 0 127.0.0.1:1¶  -NOSCRIPT¶  -READONLY¶",
    "-NOAUTH Authentication required.¶  -WRONGPASS¶  -LOADING¶",
    // Pub/sub and pushes.
    "*3¶$7¶message¶$1¶a¶$1¶b¶  *3¶$9¶subscribe¶$1¶a¶:1¶  *3¶$7¶message¶*0¶*-1¶",
    ">2¶$10¶invalidate¶*1¶$1¶a¶  >0¶  >1¶$10¶invalidate¶  |1¶+a¶+b¶",
    // Invalid frames.
    "HTTP/1.1 400 Bad Request¶¶  ¶  *¶  $¶  *-2¶  $-2¶  *x¶  :¶  *2¶:x¶:y¶  $3¶abcdef¶",
    // Bogus RESP3 streams.
    "*?¶:0¶.¶  $?¶;0¶  .¶  %?¶+a¶.¶  *?¶*?¶",
];

pub(crate) fn lies() -> Vec<Vec<u8>> {
    let lies = LIES.iter().flat_map(|kind| kind.split("  "));
    let mut lies: Vec<Vec<u8>> = lies.map(|lie| lie.replace('¶', "\r\n").into_bytes()).collect();
    lies.push(vec![0; 64]);
    lies.push(vec![0xff; 64]);
    lies.push(nested(10));
    lies.push(nested(200));
    lies.push(format!("-ERR {}\r\n", "x".repeat(1 << 20)).into_bytes());
    lies.push(format!("+{}\r\n", "x".repeat(1 << 20)).into_bytes());
    lies.push(format!("*100000\r\n{}", ":0\r\n".repeat(100_000)).into_bytes());
    lies
}

/// A true reply that a client may accept or give up on, depending on when it gets the CPU.
pub(crate) const LATE: Treatment = Treatment::Late(Duration::from_secs(2));

/// Replies that never complete.
pub(crate) fn silences() -> Vec<Treatment> {
    let unfinished = [
        "$1000000000000\r\n",
        "$9223372036854775807\r\n",
        "*1000000000\r\n",
        "*2\r\n:0\r\n",
        "+",
        "*2\r\n:0\r\n:17",
    ];
    let unfinished = unfinished.map(|head| Treatment::Replace(head.as_bytes().to_vec()));
    let pause = Duration::from_millis(20);
    let endless = [("$1000000000\r\n", "x"), ("*1000000000\r\n", ":0\r\n"), ("+", "x")];
    let endless = endless.map(|(head, again)| Treatment::Endless(head.into(), again.into(), pause));
    let silent = [Treatment::SilentAfter(0), Treatment::SilentAfter(7)];
    unfinished.into_iter().chain(endless).chain(silent).collect()
}

/// Arrays nested to this depth.
pub(crate) fn nested(levels: usize) -> Vec<u8> {
    format!("{}:0\r\n", "*1\r\n".repeat(levels)).into_bytes()
}
