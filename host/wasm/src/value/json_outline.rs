//! Where the arrays and objects of a JSON text end. With that, a reader can step over any of them,
//! so that it reads each byte once however deeply the text is nested.

use memchr::memchr2;

/// The levels of arrays and objects that a value can have. It limits the stack of a validation, and
/// the SDKs read and store values up to the same depth.
pub const DEPTH_MAX: usize = 128;

/// A valid JSON text.
pub(super) struct Outline<'j> {
    text: &'j str,
    /// The offsets at which each array and object begins and ends, in the order of the first.
    containers: Vec<(usize, usize)>,
}

/// The members of an object, or the items of an array.
pub(super) struct Children<'j> {
    outline: &'j Outline<'j>,
    is_object: bool,
    /// The offset behind the last child.
    position: usize,
}

impl<'j> Outline<'j> {
    /// Reads `text`, which must be valid JSON.
    pub(super) fn new(text: &'j str) -> Self {
        let bytes = text.as_bytes();
        let mut containers = Vec::new();
        let mut open = Vec::new();
        let mut position = 0;
        while let Some(byte) = bytes.get(position) {
            position += 1;
            match byte {
                b'"' => position = string_end(bytes, position),
                b'[' | b'{' => {
                    open.push(containers.len());
                    containers.push((position - 1, bytes.len()));
                }
                b']' | b'}' => {
                    if let Some(innermost) = open.pop() {
                        containers[innermost].1 = position;
                    }
                }
                _ => {}
            }
        }
        Self { text, containers }
    }

    pub(super) fn bytes(&self) -> usize {
        self.text.len()
    }

    /// Returns the name and the value of each child of `container`, which is an array or object
    /// within the text. A name has its quotes and escapes, and is empty for the item of an array.
    pub(super) fn children(&'j self, container: &str) -> Children<'j> {
        Children {
            outline: self,
            is_object: container.starts_with('{'),
            position: container.as_ptr().addr() - self.text.as_ptr().addr() + 1,
        }
    }

    /// The offset behind the value that begins at `start`.
    fn end_of(&self, start: usize) -> usize {
        let bytes = self.text.as_bytes();
        match bytes[start] {
            b'"' => string_end(bytes, start + 1),
            b'[' | b'{' => {
                let index = self.containers.partition_point(|(at, _)| *at < start);
                self.containers[index].1
            }
            _ => {
                let is_inside = |byte: &&u8| !matches!(**byte, b',' | b']' | b'}' | ..=b' ');
                start + bytes[start..].iter().take_while(is_inside).count()
            }
        }
    }
}

impl<'j> Children<'j> {
    /// Takes the next name or value; none at the closing bracket.
    fn token(&mut self) -> Option<&'j str> {
        let text = self.outline.text;
        let is_separator = |byte: &u8| matches!(*byte, b',' | b':' | ..=b' ');
        while is_separator(text.as_bytes().get(self.position)?) {
            self.position += 1;
        }

        let start = self.position;
        if matches!(text.as_bytes()[start], b']' | b'}') {
            return None;
        }
        self.position = self.outline.end_of(start);
        Some(&text[start..self.position])
    }
}

impl<'j> Iterator for Children<'j> {
    type Item = (&'j str, &'j str);

    fn next(&mut self) -> Option<Self::Item> {
        let name = if self.is_object { self.token()? } else { "" };
        Some((name, self.token()?))
    }
}

/// Returns whether the valid JSON text `json` has more than `levels` levels of arrays and objects.
pub fn is_deeper_than(json: &str, levels: usize) -> bool {
    let bytes = json.as_bytes();
    // Each level takes two brackets.
    if bytes.len() <= 2 * levels {
        return false;
    }
    let mut depth = 0_usize;
    let mut position = 0;
    while let Some(byte) = bytes.get(position) {
        position += 1;
        match byte {
            b'"' => position = string_end(bytes, position),
            b'[' | b'{' if depth == levels => return true,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    false
}

/// The offset behind the closing quote of the string whose content begins at `position`.
fn string_end(bytes: &[u8], mut position: usize) -> usize {
    while let Some(distance) = bytes
        .get(position..)
        .and_then(|rest| memchr2(b'"', b'\\', rest))
    {
        position += distance + 1;
        if bytes[position - 1] == b'"' {
            return position;
        }
        position += 1;
    }
    bytes.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_and_quotes_inside_strings_are_text() {
        let text = r#"{ "a\"]" : [1 , {"b":"\\"}] ,"c":-1.5e3
            , "d":"}", "e":{} }"#;
        let outline = Outline::new(text);
        let members: Vec<_> = outline.children(text).collect();
        let expected = [
            (r#""a\"]""#, r#"[1 , {"b":"\\"}]"#),
            (r#""c""#, "-1.5e3"),
            (r#""d""#, r#""}""#),
            (r#""e""#, "{}"),
        ];
        assert_eq!(members, expected);

        let items: Vec<_> = outline.children(members[0].1).collect();
        assert_eq!(items, [("", "1"), ("", r#"{"b":"\\"}"#)]);
        assert_eq!(outline.children(members[3].1).count(), 0);
    }
}
