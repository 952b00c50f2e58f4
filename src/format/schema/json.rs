//! The receiver of a decoded message, in the shape of JSON.

/// Where JSON goes.
pub trait Json {
    /// Brackets, commas, colons, numbers.
    fn raw(&mut self, text: &str);
    fn int(&mut self, value: i64);
    /// A string, given as UTF-8 or what Java makes of it.
    fn string(&mut self, bytes: &[u8]);
    fn binary(&mut self, bytes: &[u8]);
    fn uuid(&mut self, uuid: &[u8; 16]);
    fn float(&mut self, value: f64);
}

/// Nowhere: what is read is only checked.
pub struct Nothing;

impl Json for Nothing {
    fn raw(&mut self, _: &str) {}
    fn int(&mut self, _: i64) {}
    fn string(&mut self, _: &[u8]) {}
    fn binary(&mut self, _: &[u8]) {}
    fn uuid(&mut self, _: &[u8; 16]) {}
    fn float(&mut self, _: f64) {}
}
