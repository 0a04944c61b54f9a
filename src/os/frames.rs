//! Several streams in one connection: frames of `[stream, 0, 0, 0, length as 4 bytes]` and so many
//! bytes. Docker has them so, and bargee's own API has taken them over.

use std::io::{self, Read};

use crate::limits::ENGINE_WORDS_BYTES;

/// Standard input.
pub const IN: u8 = 0;
/// Standard output.
pub const OUT: u8 = 1;
/// Standard error.
pub const ERR: u8 = 2;
/// What the server itself says, or its client.
pub const SERVER: u8 = 3;
/// Stands for lines of a log that were rotated away. No engine has it, and no client gets it.
pub const GAP: u8 = 4;

/// The header of a frame of `stream` that holds `length` bytes.
pub fn header(stream: u8, length: usize) -> [u8; 8] {
    let [a, b, c, d] = u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes();
    [stream, 0, 0, 0, a, b, c, d]
}

/// A frame of `stream` that holds `bytes`.
pub fn frame(stream: u8, bytes: &[u8]) -> Vec<u8> {
    [&header(stream, bytes.len()), bytes].concat()
}

/// Takes the headers out. What a frame holds is handed on as it comes, however long it says it is.
#[derive(Debug)]
pub struct Frames<R> {
    source: R,
    header: [u8; 8],
    /// Bytes of the header that have come.
    filled: usize,
    /// Bytes of the present frame that are still to come.
    left: u32,
}

impl<R: Read> Frames<R> {
    /// The contents of the frames of `source`.
    pub fn new(source: R) -> Self {
        Self { source, header: [0; 8], filled: 0, left: 0 }
    }

    /// Where they come from.
    pub fn source(&mut self) -> &mut R {
        &mut self.source
    }

    /// Reads into `room`: the stream, and how many bytes; `None`: all has ended. Frames with
    /// nothing in them are left out.
    ///
    /// # Errors
    /// The source's, after which reading may go on, and what comes is cut or not in frames.
    pub fn next(&mut self, room: &mut [u8]) -> io::Result<Option<(u8, usize)>> {
        while self.left == 0 {
            if !self.read_header()? {
                return Ok(None);
            }
            let [_, 0, 0, 0, length @ ..] = self.header else {
                let message = "what comes is not in frames";
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            };
            (self.left, self.filled) = (u32::from_be_bytes(length), 0);
        }
        let wanted = room.len().min(self.left.try_into().unwrap_or(usize::MAX));
        if wanted == 0 {
            return Ok(Some((self.header[0], 0)));
        }
        let amount = self.source.read(&mut room[..wanted])?;
        if amount == 0 {
            return Err(cut());
        }
        // `amount` is at most `left`.
        self.left -= u32::try_from(amount).unwrap_or(self.left);
        Ok(Some((self.header[0], amount)))
    }

    /// The next frame and its stream; of a longer one `most` bytes at a time.
    ///
    /// # Errors
    /// As for [`Frames::next`], but reading cannot go on.
    pub fn whole(&mut self, most: usize) -> io::Result<Option<(u8, Vec<u8>)>> {
        let stream = loop {
            match self.next(&mut []) {
                Ok(Some((stream, _))) => break stream,
                Ok(None) => return Ok(None),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        };
        let wanted = self.left.min(u32::try_from(most).unwrap_or(u32::MAX));
        let mut bytes = vec![0; wanted as usize];
        self.source.read_exact(&mut bytes)?;
        self.left -= wanted;
        Ok(Some((stream, bytes)))
    }

    /// The rest of the present frame, as text, clipped.
    ///
    /// # Errors
    /// The source's.
    pub fn words(&mut self, so_far: &[u8], most: usize) -> io::Result<String> {
        let mut words = so_far.to_vec();
        let kept = u64::from(self.left).min(most.saturating_sub(words.len()) as u64);
        (&mut self.source).take(kept).read_to_end(&mut words)?;
        Ok(String::from_utf8_lossy(&words).into_owned())
    }

    /// Reads on in the header; `false`: the stream ended before it.
    fn read_header(&mut self) -> io::Result<bool> {
        while self.filled < self.header.len() {
            match self.source.read(&mut self.header[self.filled..])? {
                0 if self.filled == 0 => return Ok(false),
                0 => return Err(cut()),
                amount => self.filled += amount,
            }
        }
        Ok(true)
    }
}

/// Standard output and standard error as one.
#[derive(Debug)]
pub struct Joined<R>(Frames<R>);

impl<R: Read> Joined<R> {
    /// What the frames of `source` hold.
    pub fn new(source: R) -> Self {
        Self(Frames::new(source))
    }
}

impl<R: Read> Read for Joined<R> {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        if room.is_empty() {
            return Ok(0);
        }
        loop {
            match self.0.next(room)? {
                // That there is no more, although there should be.
                Some((SERVER, amount)) => {
                    let words = self.0.words(&room[..amount], ENGINE_WORDS_BYTES)?;
                    return Err(io::Error::other(words));
                }
                Some((GAP, _)) => {}
                Some((_, amount)) => return Ok(amount),
                None => return Ok(0),
            }
        }
    }
}

fn cut() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "what comes is cut within a frame")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(stream: u8, content: &[u8]) -> Vec<u8> {
        [&header(stream, content.len()), content].concat()
    }

    /// All that comes, each stream by its number.
    fn read(source: impl Read) -> io::Result<Vec<(u8, String)>> {
        let (mut frames, mut room, mut all) = (Frames::new(source), [0; 4], Vec::new());
        loop {
            match frames.next(&mut room) {
                Ok(None) => return Ok(all),
                Ok(Some((stream, amount))) => {
                    all.push((stream, String::from_utf8_lossy(&room[..amount]).into_owned()));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Gives one byte at a time, and in between none for now.
    struct Drip<'a>(&'a [u8], bool);

    impl Read for Drip<'_> {
        fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
            self.1 = !self.1;
            if self.1 {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            let amount = room.len().min(1);
            self.0.read(&mut room[..amount])
        }
    }

    #[test]
    fn each_stream_is_told_apart() {
        let all = [frame(OUT, b"out!\n"), frame(OUT, b""), frame(ERR, b"err")].concat();
        let told = [(OUT, "out!".into()), (OUT, "\n".into()), (ERR, "err".into())];
        assert_eq!(read(&all[..]).unwrap(), told);
        assert_eq!(read(&b""[..]).unwrap(), []);
    }

    #[test]
    fn reading_goes_on_after_a_pause_anywhere() {
        let all = [frame(OUT, b"ab"), frame(ERR, b"c")].concat();
        let told = [(OUT, "a".into()), (OUT, "b".into()), (ERR, "c".into())];
        assert_eq!(read(Drip(&all, false)).unwrap(), told);
    }

    #[test]
    fn both_streams_come_in_order() {
        let log =
            [frame(1, b"out\n"), frame(2, b"err\n"), frame(1, b""), frame(1, b"end")].concat();
        let mut text = String::new();
        Joined::new(&log[..]).read_to_string(&mut text).unwrap();
        assert_eq!(text, "out\nerr\nend");
    }

    #[test]
    fn the_engine_may_say_why_it_stops() {
        let log = [frame(1, b"a"), frame(3, b"disk on fire")].concat();
        let error = Joined::new(&log[..]).read_to_end(&mut Vec::new()).unwrap_err();
        assert_eq!(error.to_string(), "disk on fire");
    }

    #[test]
    fn a_huge_frame_takes_no_memory() {
        let header = header(OUT, usize::MAX);
        let mut frames = Frames::new(header.chain(io::repeat(b'x')));
        assert_eq!(frames.next(&mut [0; 100]).unwrap(), Some((OUT, 100)));
        assert_eq!(frames.left, u32::MAX - 100);
    }

    #[test]
    fn what_is_cut_or_in_no_frames_is_an_error() {
        for end in [3, 8, 10] {
            let error = read(&frame(OUT, b"hello")[..end]).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof, "{end}");
        }
        assert_eq!(read(&b"plain text"[..]).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
