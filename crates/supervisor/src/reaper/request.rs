//! The message that tells a waiting reaper to start its command.
//!
//! It arrives on stdin and is followed by the command's own input.

use std::io::{self, Read};

/// Well above the kernel's limit on the environment size.
const REQUEST_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The environment changes with which a waiting reaper starts its command.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ExecRequest {
    /// `None` removes an inherited variable.
    pub(super) variables: Vec<(String, Option<String>)>,
}

impl ExecRequest {
    /// Sets a variable, or removes it if `value` is `None`.
    pub fn variable(&mut self, name: &str, value: Option<&str>) -> &mut Self {
        self.variables
            .push((name.to_owned(), value.map(str::to_owned)));
        self
    }

    /// Encodes a length prefix, then each variable as NUL-terminated `NAME=VALUE` or `NAME`.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut text = String::new();
        for (name, value) in &self.variables {
            text.push_str(name);
            if let Some(value) = value {
                text.push('=');
                text.push_str(value);
            }
            text.push('\0');
        }
        let length = u32::try_from(text.len()).unwrap_or(u32::MAX);
        [&length.to_le_bytes(), text.as_bytes()].concat()
    }

    /// Reads one request without consuming the bytes after it.
    pub(super) fn read_from(mut input: impl Read) -> io::Result<Self> {
        let mut length = [0; size_of::<u32>()];
        input.read_exact(&mut length)?;
        let length = usize::try_from(u32::from_le_bytes(length)).unwrap_or(usize::MAX);
        if length > REQUEST_BYTES_MAX {
            return Err(io::Error::other("exec request is too long"));
        }
        let mut text = vec![0; length];
        input.read_exact(&mut text)?;
        let text = String::from_utf8(text).map_err(io::Error::other)?;
        let mut request = Self::default();
        for variable in text.split_terminator('\0') {
            match variable.split_once('=') {
                Some((name, value)) => request.variable(name, Some(value)),
                None => request.variable(variable, None),
            };
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_round_trips_without_reading_further() {
        let mut request = ExecRequest::default();
        let value = "{\"a\": \"b=c\\né\"}";
        request
            .variable("A", Some(value))
            .variable("B", Some(""))
            .variable("C", None);
        for request in [request, ExecRequest::default()] {
            let written = [&request.to_bytes()[..], b"rest"].concat();
            let mut input = &written[..];
            assert_eq!(
                ExecRequest::read_from(&mut input).expect("a complete request"),
                request
            );
            assert_eq!(input, b"rest");
        }
    }
}
