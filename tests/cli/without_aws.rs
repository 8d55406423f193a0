//! Keeps the tested binary away from AWS, and from the role of the machine that runs the tests.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::LazyLock;

/// A server that denies every request as S3 does.
pub static DENYING_SERVER: LazyLock<String> = LazyLock::new(|| {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let body = "<Error><Code>AccessDenied</Code><Message>Access Denied.</Message></Error>";
        let response = format!(
            "HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        for stream in listener.incoming().flatten() {
            let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
            lines.find(String::is_empty);
            // The client may have closed the connection.
            let _ = (&stream).write_all(response.as_bytes());
        }
    });
    url
});

/// Returns the variables that send the requests for a role and for a region to that server.
pub fn variables() -> [(&'static str, &'static str); 3] {
    [
        ("AWS_METADATA_ENDPOINT", DENYING_SERVER.as_str()),
        ("HTTPS_PROXY", DENYING_SERVER.as_str()),
        ("NO_PROXY", "127.0.0.1,localhost"),
    ]
}
