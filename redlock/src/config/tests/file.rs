//! `[lock.file]`.

use super::*;
use crate::backend::file::FileConfig;

#[test]
fn directory_must_be_absolute() {
    let text = "[lock.file]\ndirectory = '/run/lock/orders'\nprefix = 'a'";
    let node = FileConfig::new("/run/lock/orders").prefix("a");
    assert_eq!(load(text).unwrap().nodes, [NodeConfig::File(Box::new(node))]);

    let error = load("[lock.file]\ndirectory = 'locks'\nprefix = ''").unwrap_err();
    assert_eq!((error.kind(), error.key()), (ConfigErrorKind::InvalidValue, Some("directory")));
}

#[test]
fn directory_is_required() {
    for (text, place) in [
        ("[lock.file]", "[lock.file]"),
        ("[lock.file]\ndirectory = ''", "[lock.file] directory"),
        ("[lock.file]\nprefix = 'a'", "[lock.file]"),
    ] {
        let error = load(text).unwrap_err();
        assert_eq!(error.kind(), ConfigErrorKind::Incomplete, "{text}");
        let message = error.to_string();
        assert!(
            message.contains(place) && message.contains("expected directory = \"/run/lock/NAME\""),
            "{message}"
        );
    }

    let error = load("[lock.file]\ndirectory = 3").unwrap_err();
    assert_eq!(error.kind(), ConfigErrorKind::WrongType);

    let error = load("[lock.file]\ndirectry = 'a'").unwrap_err();
    assert!(error.to_string().contains("did you mean directory?"), "{error}");
}

#[test]
fn directory_may_be_one_node_of_a_quorum() {
    let config = load("[lock.redlock]\nnodes = ['file:///run/a', 'redis://a', 'redis://b']").unwrap();
    assert_eq!(config.nodes[0], NodeConfig::File(Box::new(FileConfig::new("/run/a"))));
}
