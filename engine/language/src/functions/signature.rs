//! The parameters of functions, and the checks and conversions around every call.

use std::borrow::Cow;

use crate::context::Ambient;
use crate::value::{Number, Type, Unknown, Value};

/// An error from a function call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FunctionError {
    /// The index of the invalid argument, if the error concerns one.
    pub arg: Option<usize>,
    /// A sentence fragment without a period. Only an owned string can contain argument values.
    pub message: Cow<'static, str>,
}

impl FunctionError {
    /// Creates an error about the whole call.
    pub fn new(message: impl Into<Cow<'static, str>>) -> Self {
        FunctionError { arg: None, message: message.into() }
    }

    /// Creates an error about one argument.
    pub fn at(arg: usize, message: impl Into<Cow<'static, str>>) -> Self {
        FunctionError { arg: Some(arg), message: message.into() }
    }

    /// Replaces the message if it could quote a sensitive argument.
    pub(crate) fn redacted(self) -> Self {
        match self.message {
            Cow::Borrowed(_) => self,
            Cow::Owned(_) => {
                FunctionError { message: "details hidden due to a sensitive value".into(), ..self }
            }
        }
    }
}

/// Attributes the error to the whole call.
impl<E: std::error::Error> From<E> for FunctionError {
    fn from(error: E) -> Self {
        FunctionError::new(error.to_string())
    }
}

/// The result of a function.
pub type Outcome = Result<Value, FunctionError>;

/// A function of the language.
#[derive(Debug)]
pub struct Function {
    /// The function's name.
    pub name: &'static str,
    params: &'static [Param],
    rest: Option<Param>,
    result: Shape,
    run: fn(&Call) -> Outcome,
}

/// A parameter.
#[derive(Clone, Copy, Debug)]
pub struct Param {
    pub(crate) name: &'static str,
    shape: Shape,
    form: Form,
    nullable: bool,
}

/// A parameter or result type that, unlike [`Type`], can be used in a `const`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Any type.
    Any,
    /// `bool`
    Bool,
    /// `number`
    Number,
    /// `string`
    String,
    /// `list(string)`
    Strings,
    /// `list(bool)`
    Bools,
    /// `list(any)`
    List,
    /// `set(any)`
    Set,
    /// A list or tuple, passed without conversion.
    Ordered,
    /// A list, tuple or set, passed without conversion.
    Elements,
    /// A map or object, passed without conversion.
    Entries,
}

impl Shape {
    /// The type that a value is converted to.
    fn ty(self) -> Type {
        match self {
            Shape::Any | Shape::Ordered | Shape::Elements | Shape::Entries => Type::Any,
            Shape::Bool => Type::Bool,
            Shape::Number => Type::Number,
            Shape::String => Type::String,
            Shape::Strings => Type::list(Type::String),
            Shape::Bools => Type::list(Type::Bool),
            Shape::List => Type::list(Type::Any),
            Shape::Set => Type::set(Type::Any),
        }
    }

    /// Converts an argument, or returns a message that describes the type mismatch.
    fn take(self, arg: &Value) -> Result<Value, String> {
        let wanted = match self {
            Shape::Ordered => "a list or tuple",
            Shape::Elements => "a list, set or tuple",
            Shape::Entries => "a map or object",
            _ => return arg.convert(&self.ty()).map_err(|error| error.to_string()),
        };
        let ty = arg.type_of();
        let fits = match ty {
            Type::Any => true,
            Type::List(_) | Type::Tuple(_) => self != Shape::Entries,
            Type::Set(_) => self == Shape::Elements,
            Type::Map(_) | Type::Object(_) => self == Shape::Entries,
            Type::Bool | Type::Number | Type::String => false,
        };
        if !fits {
            return Err(format!("{wanted} is required, not {}", ty.friendly_name()));
        }
        Ok(arg.clone())
    }
}

/// Which unknown and sensitive values a parameter accepts. Any other unknown makes the result
/// unknown without calling the function. Removing a sensitive mark makes the result sensitive.
#[derive(Clone, Copy, Debug)]
enum Form {
    /// Wholly known and unmarked.
    Known,
    /// Unmarked, but may have unknown elements, even in a set, where they may be duplicates.
    Members,
    /// A collection of known length, whose elements may be unknown or marked.
    Elements,
    /// Unmarked, but may be unknown.
    Unknown,
    /// Passed unchanged.
    Raw,
}

impl Param {
    /// Creates a non-null, wholly known parameter whose sensitivity propagates to the result.
    pub const fn new(name: &'static str, shape: Shape) -> Param {
        Param { name, shape, form: Form::Known, nullable: false }
    }

    /// Allows null.
    pub(crate) const fn nullable(self) -> Param {
        Param { nullable: true, ..self }
    }

    /// Allows unknown elements.
    pub(crate) const fn partly_known(self) -> Param {
        Param { form: Form::Members, ..self }
    }

    /// Allows unknown elements and keeps the elements' sensitive marks.
    pub const fn elements(self) -> Param {
        Param { form: Form::Elements, ..self }
    }

    /// Allows unknown values.
    pub const fn unknown(self) -> Param {
        Param { form: Form::Unknown, ..self }
    }

    /// Passes the argument unchanged, even if it is unknown, null or sensitive.
    pub const fn raw(self) -> Param {
        Param { form: Form::Raw, nullable: true, ..self }
    }

    /// Prepares an argument for the call. Also returns whether a sensitive mark was removed.
    fn receive(&self, arg: &Value) -> Result<(Value, bool), String> {
        if arg.is_null() && !self.nullable {
            return Err("argument must not be null".to_owned());
        }
        let (arg, sensitive) = match self.form {
            Form::Raw => (arg.clone(), false),
            Form::Elements => (arg.bare().clone(), arg.is_sensitive()),
            Form::Known | Form::Members | Form::Unknown => (arg.revealed(), arg.has_sensitive()),
        };
        Ok((self.shape.take(&arg)?, sensitive))
    }

    /// Returns true if the argument has an unknown part that this parameter does not accept.
    fn waits_for(&self, arg: &Value) -> bool {
        match self.form {
            Form::Known => !arg.is_wholly_known(),
            Form::Members => arg.is_unknown(),
            Form::Elements => arg.has_unknown_length(),
            Form::Unknown | Form::Raw => false,
        }
    }
}

/// The arguments of a call, converted and checked.
pub struct Call<'a> {
    /// The arguments.
    pub args: &'a [Value],
    /// The context of the evaluation.
    pub ambient: &'a Ambient,
}

impl Call<'_> {
    fn arg<'a, T: ?Sized>(
        &'a self,
        index: usize,
        read: impl FnOnce(&'a Value) -> Option<&'a T>,
        required: &'static str,
    ) -> Result<&'a T, FunctionError> {
        self.args.get(index).and_then(read).ok_or_else(|| FunctionError::at(index, required))
    }

    /// Returns a string argument.
    pub fn text(&self, index: usize) -> Result<&str, FunctionError> {
        self.arg(index, Value::as_str, "a string is required")
    }

    /// Returns a number argument.
    pub fn number(&self, index: usize) -> Result<&Number, FunctionError> {
        self.arg(index, Value::as_number, "a number is required")
    }

    /// Returns a number argument that must be an integer.
    pub fn int(&self, index: usize) -> Result<i64, FunctionError> {
        let required = "a whole number of at most 64 bits is required";
        self.number(index)?.as_i64().ok_or(FunctionError::at(index, required))
    }

    /// Returns the elements of a list, set or tuple argument.
    pub fn elements(&self, index: usize) -> Result<&[Value], FunctionError> {
        self.arg(index, Value::elements, "a list, set or tuple is required")
    }
}

impl Function {
    /// Creates a function with a fixed parameter list.
    pub const fn new(
        name: &'static str,
        params: &'static [Param],
        result: Shape,
        run: fn(&Call) -> Outcome,
    ) -> Function {
        Function { name, params, rest: None, result, run }
    }

    /// Allows any number of additional arguments.
    pub(crate) const fn variadic(self, rest: Param) -> Function {
        Function { rest: Some(rest), ..self }
    }

    /// Checks and converts the arguments, then calls the function.
    pub fn call(&self, args: &[Value], ambient: &Ambient) -> Outcome {
        if let Some(problem) = self.arity_error(args.len()) {
            return Err(FunctionError::new(problem));
        }
        let mut ready = Vec::with_capacity(args.len());
        let mut sensitive = false;
        let mut waits = false;
        for (index, arg) in args.iter().enumerate() {
            let Some(param) = self.param(index) else { break };
            let (arg, hidden) = param.receive(arg).map_err(|why| FunctionError::at(index, why))?;
            sensitive |= hidden;
            waits |= param.waits_for(&arg);
            ready.push(arg);
        }
        if waits {
            let not_null = self.result != Shape::Any;
            let result = Unknown { not_null, ..Unknown::of(self.result.ty()) }.because(&ready);
            return Ok(result.value().sensitive_if(sensitive));
        }
        let result = (self.run)(&Call { args: &ready, ambient });
        if args.iter().any(Value::has_sensitive) {
            return Ok(result.map_err(FunctionError::redacted)?.sensitive_if(sensitive));
        }
        result
    }

    pub(crate) fn param(&self, index: usize) -> Option<&Param> {
        self.params.get(index).or(self.rest.as_ref())
    }

    /// Returns a message fragment if `given` is not a valid number of arguments.
    pub(crate) fn arity_error(&self, given: usize) -> Option<String> {
        if let Some(missing) = self.params.get(given) {
            return Some(format!("missing value for {:?}", missing.name));
        }
        let max = self.params.len();
        if given > max && self.rest.is_none() {
            return Some(format!("expected at most {max} argument(s)"));
        }
        None
    }
}
