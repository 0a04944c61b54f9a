//! Lines of a log in the form of the CRI: `TIME STREAM TAG TEXT`, where the tag is `P` for a part
//! of a line and `F` for its end. Pure.

/// One line, read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Entry<'a> {
    /// When it was written, as it stands there; empty: the line is not in the form.
    pub time: &'a [u8],
    /// What the process wrote.
    pub text: &'a [u8],
    /// It wrote that to its standard error.
    pub is_error: bool,
    /// The line of the process goes on in the next one.
    pub is_partial: bool,
}

/// Reads a line without its end. One that is not in the form, as a crash leaves one behind, is
/// taken for what the process wrote.
pub(super) fn entry(line: &[u8]) -> Entry<'_> {
    let whole = Entry { time: b"", text: line, is_error: false, is_partial: false };
    let mut parts = line.splitn(4, |byte| *byte == b' ');
    let (Some(time), Some(stream), Some(tag)) = (parts.next(), parts.next(), parts.next()) else {
        return whole;
    };
    // More tags may follow the first, with colons between.
    let is_partial = match tag.split(|byte| *byte == b':').next() {
        Some(b"P") => true,
        Some(b"F") => false,
        _ => return whole,
    };
    if !matches!(stream, b"stdout" | b"stderr") || !time.first().is_some_and(u8::is_ascii_digit) {
        return whole;
    }
    let is_error = stream == b"stderr";
    Entry { time, text: parts.next().unwrap_or_default(), is_error, is_partial }
}

/// Cuts what comes in pieces into lines.
#[derive(Debug, Default)]
pub(super) struct Lines {
    waiting: Vec<u8>,
    /// Bytes of `waiting` that were handed out.
    done: usize,
}

impl Lines {
    /// Takes in a piece.
    pub fn push(&mut self, piece: &[u8]) {
        self.waiting.drain(..std::mem::take(&mut self.done));
        self.waiting.extend_from_slice(piece);
    }

    /// The next line that came whole, or `limit` bytes of one that is longer.
    pub fn take(&mut self, limit: usize) -> Option<&[u8]> {
        let rest = &self.waiting[self.done..];
        let begin = self.done;
        if let Some(length) = rest.iter().position(|byte| *byte == b'\n').filter(|n| *n <= limit) {
            self.done += length + 1;
            return Some(&self.waiting[begin..begin + length]);
        }
        // Its end may be the next byte.
        if rest.len() <= limit {
            return None;
        }
        self.done += limit;
        Some(&self.waiting[begin..begin + limit])
    }

    /// What came after the last whole line.
    pub fn rest(&mut self) -> Option<&[u8]> {
        let begin = std::mem::replace(&mut self.done, self.waiting.len());
        Some(&self.waiting[begin..]).filter(|rest| !rest.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(line: &str) -> (&str, bool) {
        let entry = entry(line.as_bytes());
        (std::str::from_utf8(entry.text).unwrap(), entry.is_partial)
    }

    #[test]
    fn lines_of_the_cri_are_read() {
        let at = "2026-11-30T10:38:53.433780726Z";
        assert_eq!(read(&format!("{at} stdout F hello you")), ("hello you", false));
        assert_eq!(read(&format!("{at} stderr P  half ")), (" half ", true));
        assert_eq!(read(&format!("{at} stdout F:x:y tagged")), ("tagged", false));
        assert_eq!(read(&format!("{at} stdout F ")), ("", false));
        assert_eq!(read(&format!("{at} stdout F")), ("", false));
    }

    #[test]
    fn the_streams_are_told_apart() {
        assert!(entry(b"1 stderr F no").is_error);
        assert!(!entry(b"1 stdout F yes").is_error);
    }

    #[test]
    fn others_are_text() {
        for odd in ["", "x", "plain words of four", "1 stdin F x", "1 stdout Q x", "x stdout F y"] {
            assert_eq!(read(odd), (odd, false));
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_line(line in prop::collection::vec(any::<u8>(), 0..80)) {
            prop_assert!(entry(&line).text.len() <= line.len());
        }

        #[test]
        fn lines_come_out_however_they_are_cut(
            lines in prop::collection::vec("[a-z ]{0,12}", 0..8),
            cuts in prop::collection::vec(1..9_usize, 1..20),
            rest in "[a-z]{0,5}",
        ) {
            let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
            let text = text + &rest;
            let (mut left, mut came, mut taken) = (text.as_bytes(), Vec::new(), Lines::default());
            let mut cuts = cuts.iter().cycle();
            while !left.is_empty() {
                let (piece, after) = left.split_at((*cuts.next().unwrap()).min(left.len()));
                taken.push(piece);
                while let Some(line) = taken.take(100) {
                    came.push(String::from_utf8(line.to_vec()).unwrap());
                }
                left = after;
            }
            prop_assert_eq!(came, lines);
            prop_assert_eq!(taken.rest().unwrap_or_default(), rest.as_bytes());
            prop_assert_eq!(taken.rest(), None);
        }

        #[test]
        fn no_line_is_longer_than_the_limit(text in "[a\n]{0,60}", limit in 1..10_usize) {
            let mut lines = Lines::default();
            lines.push(text.as_bytes());
            let mut count = 0;
            while let Some(line) = lines.take(limit) {
                prop_assert!(line.len() <= limit);
                count += line.len();
            }
            let rest = lines.rest().unwrap_or_default().len();
            prop_assert_eq!(count + rest, text.bytes().filter(|byte| *byte == b'a').count());
        }
    }
}
