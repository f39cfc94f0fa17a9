//! Reads the XML that virsh prints.

use xmlparser::{ElementEnd, Token, Tokenizer};

/// An element. Names have no namespace prefix.
#[derive(Debug, Default)]
pub struct Element {
    pub name: String,
    pub text: String,
    attributes: Vec<(String, String)>,
    children: Vec<Element>,
}

impl Element {
    /// Parses any number of documents, and returns their roots. Returns `None` if one is malformed or incomplete.
    pub fn parse_all(text: &str) -> Option<Vec<Self>> {
        let mut open = vec![Self::default()];
        for token in Tokenizer::from_fragment(text, 0..text.len()) {
            match token.ok()? {
                Token::ElementStart { local, .. } => {
                    open.push(Self { name: local.to_string(), ..Self::default() })
                }
                Token::Attribute { local, value, .. } => {
                    open.last_mut()?.attributes.push((local.to_string(), unescaped(&value)));
                }
                Token::Text { text } => open.last_mut()?.text += &unescaped(&text),
                Token::ElementEnd { end: ElementEnd::Close(..) | ElementEnd::Empty, .. } => {
                    let element = open.pop()?;
                    open.last_mut()?.children.push(element);
                }
                _ => {}
            }
        }
        open.pop().filter(|_| open.is_empty()).map(|it| it.children)
    }

    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Returns the descendants at a path such as `devices/disk`.
    pub fn all(&self, path: &str) -> Vec<&Self> {
        path.split('/').fold(vec![self], |parents, name| {
            parents.into_iter().flat_map(|it| &it.children).filter(|it| it.name == name).collect()
        })
    }

    pub fn text_of(&self, path: &str) -> &str {
        self.all(path).first().map_or("", |it| &it.text)
    }

    pub fn attribute_of(&self, path: &str, name: &str) -> Option<&str> {
        self.all(path).first()?.attribute(name)
    }
}

/// libvirt writes no other entities.
fn unescaped(text: &str) -> String {
    let entities = [("&lt;", "<"), ("&gt;", ">"), ("&apos;", "'"), ("&quot;", "\""), ("&amp;", "&")];
    entities.iter().fold(text.to_owned(), |text, (entity, character)| text.replace(entity, character))
}
