//! Numbers: 64-bit integers, and fractions stored as `f64`.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::str::FromStr;

/// An HCL number.
#[derive(Clone, Debug, PartialEq)]
pub struct Number(Form);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Form {
    Whole(i64),
    /// Neither whole nor infinite.
    Fraction(f64),
}

/// An error from parsing or arithmetic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NumberError {
    /// The string is not a number.
    #[error("a number is required")]
    NotANumber,
    /// An integer is out of range.
    #[error("the number does not fit in 64 bits")]
    TooLarge,
    /// The divisor is zero.
    #[error("division by zero")]
    DivisionByZero,
}

impl Number {
    /// Zero.
    pub const ZERO: Number = Number(Form::Whole(0));

    /// Returns the number as an `i64` if it is an integer.
    pub fn as_i64(&self) -> Option<i64> {
        match self.0 {
            Form::Whole(whole) => Some(whole),
            Form::Fraction(_) => None,
        }
    }

    /// Returns the nearest double.
    pub(crate) fn as_f64(&self) -> f64 {
        match self.0 {
            Form::Whole(whole) => whole as f64,
            Form::Fraction(fraction) => fraction,
        }
    }

    /// Converts an `f64`. Returns `None` if it is infinite, NaN or out of range.
    pub(crate) fn from_f64(double: f64) -> Option<Number> {
        const BOUND: f64 = -(i64::MIN as f64);
        if double.fract() != 0.0 {
            return if double.is_finite() { Some(Number(Form::Fraction(double))) } else { None };
        }
        if -BOUND < double && double < BOUND { Some(Number::from(double as i64)) } else { None }
    }

    /// Returns true if this is a whole number.
    pub fn is_integer(&self) -> bool {
        self.as_i64().is_some()
    }

    /// Returns true if this is below zero.
    pub fn is_negative(&self) -> bool {
        *self < Number::ZERO
    }

    /// Returns the sum.
    pub fn add(&self, other: &Number) -> Result<Number, NumberError> {
        self.combined(other, i64::checked_add, |a, b| a + b)
    }

    /// Returns the difference.
    pub fn sub(&self, other: &Number) -> Result<Number, NumberError> {
        self.combined(other, i64::checked_sub, |a, b| a - b)
    }

    /// Returns the product.
    pub(crate) fn mul(&self, other: &Number) -> Result<Number, NumberError> {
        self.combined(other, i64::checked_mul, |a, b| a * b)
    }

    /// Returns the quotient, which may be a fraction.
    pub fn div(&self, other: &Number) -> Result<Number, NumberError> {
        let exact = |a: i64, b: i64| if a.checked_rem(b)? == 0 { a.checked_div(b) } else { None };
        self.combined(other.divisor()?, exact, |a, b| a / b)
    }

    /// Returns the remainder of truncated division, which has the sign of the dividend.
    pub(crate) fn rem(&self, other: &Number) -> Result<Number, NumberError> {
        self.combined(other.divisor()?, i64::checked_rem, |a, b| a % b)
    }

    fn divisor(&self) -> Result<&Number, NumberError> {
        if *self == Number::ZERO { Err(NumberError::DivisionByZero) } else { Ok(self) }
    }

    /// Uses integer arithmetic if the operands and the result are integers, otherwise `f64`.
    fn combined(
        &self,
        other: &Number,
        whole: fn(i64, i64) -> Option<i64>,
        double: fn(f64, f64) -> f64,
    ) -> Result<Number, NumberError> {
        if let Some(a) = self.as_i64()
            && let Some(b) = other.as_i64()
            && let Some(result) = whole(a, b)
        {
            return Ok(Number::from(result));
        }
        Number::from_f64(double(self.as_f64(), other.as_f64())).ok_or(NumberError::TooLarge)
    }

    /// Rounds down to an integer.
    pub fn floor(&self) -> Number {
        self.rounded(f64::floor)
    }

    /// Rounds up to an integer.
    pub(crate) fn ceil(&self) -> Number {
        self.rounded(f64::ceil)
    }

    fn rounded(&self, round: fn(f64) -> f64) -> Number {
        match self.0 {
            Form::Whole(_) => self.clone(),
            Form::Fraction(fraction) => Number::from(round(fraction) as i64),
        }
    }
}

impl Eq for Number {}

impl Hash for Number {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_f64().to_bits().hash(state);
    }
}

impl From<i64> for Number {
    fn from(number: i64) -> Self {
        Number(Form::Whole(number))
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Number {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self.0, other.0) {
            (Form::Whole(a), Form::Whole(b)) => a.cmp(&b),
            // A double that is not whole is small enough to be compared exactly.
            _ => self.as_f64().total_cmp(&other.as_f64()),
        }
    }
}

/// Parses decimal notation with an optional fraction and exponent.
impl FromStr for Number {
    type Err = NumberError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Ok(whole) = text.parse::<i64>() {
            return Ok(Number::from(whole));
        }
        // `f64::from_str` also accepts "inf" and "nan".
        let is_part = |c: char| c.is_ascii_digit() || "+-.eE".contains(c);
        match text.parse::<f64>() {
            Ok(double) if text.chars().all(is_part) => {
                Number::from_f64(double).ok_or(NumberError::TooLarge)
            }
            _ => Err(NumberError::NotANumber),
        }
    }
}

/// Writes the shortest decimal that parses back to the same number, never with an exponent.
impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Form::Whole(whole) => whole.fmt(f),
            Form::Fraction(fraction) => fraction.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(text: &str) -> Number {
        text.parse().unwrap()
    }

    #[test]
    fn numbers_are_read_and_written_as_decimals() {
        for (text, shown) in [
            ("0.1", "0.1"),
            ("1e-10", "0.0000000001"),
            ("1e3", "1000"),
            ("-9223372036854775808", "-9223372036854775808"),
            ("9223372036854775807", "9223372036854775807"),
            ("1.50", "1.5"),
            (".5", "0.5"),
            ("5.", "5"),
            ("+1", "1"),
            ("-0.0", "0"),
        ] {
            assert_eq!(number(text).to_string(), shown, "{text}");
        }
        for text in ["", " 1", "0x10", "1_000", "1e", ".", "e5", "inf", "NaN", "٣", "--1"] {
            assert_eq!(text.parse::<Number>(), Err(NumberError::NotANumber), "{text}");
        }
        for text in ["9223372036854775808", "-9223372036854775809", "1e19", "1e400"] {
            assert_eq!(text.parse::<Number>(), Err(NumberError::TooLarge), "{text}");
        }
    }

    #[test]
    fn whole_numbers_stay_exact_or_are_refused() {
        let max = Number::from(i64::MAX);
        let one = Number::from(1);
        let two = Number::from(2);
        assert_eq!(max.sub(&one).unwrap().to_string(), "9223372036854775806");
        assert_eq!(max.add(&one), Err(NumberError::TooLarge));
        assert_eq!(max.mul(&two), Err(NumberError::TooLarge));
        assert_eq!(Number::from(i64::MIN).sub(&one), Err(NumberError::TooLarge));
        assert_eq!(Number::from(6).div(&two), Ok(Number::from(3)));
        assert_eq!(number("1.5").mul(&two), Ok(Number::from(3)));
        assert_eq!(Number::from(-7).rem(&Number::from(3)), Ok(Number::from(-1)));
        assert_eq!(one.div(&two).unwrap().to_string(), "0.5");
        assert_eq!(one.div(&Number::ZERO), Err(NumberError::DivisionByZero));
        assert_eq!(one.rem(&Number::ZERO), Err(NumberError::DivisionByZero));
    }

    #[test]
    fn fractions_are_between_whole_numbers() {
        let half = number("-0.5");
        assert_eq!((half.floor(), half.ceil()), (Number::from(-1), Number::ZERO));
        assert!(half < Number::ZERO && half > Number::from(-1) && half.is_negative());
        assert_eq!(Number::from(i64::MAX).floor(), Number::from(i64::MAX));
        assert_eq!(Number::from_f64(f64::NAN), None);
    }
}
