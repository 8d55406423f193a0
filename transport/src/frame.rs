//! Separates the output of a script from whatever a login shell or sudo prints around it.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Read};

use super::script::HEAD;
use super::sh;

/// Returns a script that runs `script` between two random markers, and that marker. It begins with
/// a control character, so that a reader never holds back the end of a line.
pub(super) fn around(script: &str) -> (String, Vec<u8>) {
    let id = format!("quorate-{:016x}", RandomState::new().hash_one(0));
    let mark = format!(r"printf '\036{id}'");
    let script = sh::quote(&format!("{HEAD}{script}"));
    (format!("{mark}; sh -c {script}; s=$?; {mark}; exit $s"), format!("\x1e{id}").into())
}

/// Reads what lies between two markers. The exit status tells whether it is complete.
pub struct Frame<R> {
    inner: R,
    marker: Vec<u8>,
    buffer: Vec<u8>,
    markers_seen: usize,
}

impl<R> Frame<R> {
    pub(super) fn new(inner: R, marker: Vec<u8>) -> Frame<R> {
        Frame { inner, marker, buffer: Vec::new(), markers_seen: 0 }
    }
}

impl<R: Read> Read for Frame<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Frame { inner, marker, buffer, markers_seen } = self;
        loop {
            let may_be_marker =
                |start: &usize| buffer[*start..].iter().zip(&*marker).all(|(a, b)| a == b);
            let data =
                memchr::memchr_iter(marker[0], buffer).find(may_be_marker).unwrap_or(buffer.len());
            if data > 0 && *markers_seen == 1 {
                return (&buffer[..data]).read(out).inspect(|length| drop(buffer.drain(..*length)));
            }
            buffer.drain(..data);
            if buffer.starts_with(marker) {
                buffer.drain(..marker.len());
                *markers_seen += 1;
            } else {
                let length @ 1.. = inner.read(out)? else { return Ok(0) };
                buffer.extend_from_slice(&out[..length]);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_output_of_the_script_is_read_in_any_chunks() {
        let (script, marker) = around(r"printf 'a\036quorate-\n\036'; exit 7");
        let noisy = format!("printf Welcome; trap 'echo Bye' EXIT; {script}");
        let output = std::process::Command::new("sh").args(["-c", &noisy]).output().unwrap();
        assert_eq!(output.status.code(), Some(7));
        for size in 1..output.stdout.len() {
            let mut frame = Frame::new(&output.stdout[..], marker.clone());
            let mut chunk = vec![0; size];
            let mut all = Vec::new();
            while let length @ 1.. = frame.read(&mut chunk).unwrap() {
                all.extend_from_slice(&chunk[..length]);
            }
            assert_eq!(all, b"a\x1equorate-\n\x1e");
        }
    }
}
