//! Declares a released enum beside the generic one that has replaced it. An alias would not do,
//! because programs import variants from an enum, and match all of them.

/// Declares the enum, and its conversions to and from the new one. The input is
/// `Old = New { variants }`, in which the fields of tuple variants have names too (`$place`).
///
/// Each field is converted with `into`, or with the function that follows `as`. After the variants,
/// `, else pattern => value,` converts those that only the new enum has.
///
/// For example, `Command = keyed::Command<Key, u64> { Read(key: Key), }` declares
/// `pub enum Command { Read(Key) }`, and implements `From` between the two enums in both
/// directions. In the rules, `$field: $type` is a field of a variant with braces, and
/// `$place: $placed` is the name and the type of a field of a tuple variant.
macro_rules! mirror {
    (@convert $field:ident) => { $field.into() };
    (@convert $field:ident $with:ident) => { $with($field) };
    ($(
        $(#[$attribute:meta])*
        $name:ident = $new:ty {$(
            $variant:ident $({ $($field:ident: $type:ty $(as $with:ident)?),+ })?
            $(($($place:ident: $placed:ty),+))?,
        )+} $(, else $pattern:pat => $value:expr,)?
    )+) => {$(
        $(#[$attribute])*
        #[derive(Clone, PartialEq, Eq, Hash)]
        pub enum $name {
            $($variant $({ $($field: $type),+ })? $(($($placed),+))?,)+
        }

        // The block gives each enum an alias `New` of its own. A `ty` fragment cannot begin the
        // path of a variant.
        #[allow(clippy::useless_conversion, reason = "some fields are mirrored themselves")]
        const _: () = {
            type New = $new;

            impl From<$name> for New {
                fn from(old: $name) -> New {
                    match old {$(
                        $name::$variant $({ $($field),+ })? $(($($place),+))? =>
                            New::$variant $({ $($field: mirror!(@convert $field $($with)?)),+ })?
                                $(($($place.into()),+))?,
                    )+}
                }
            }

            impl From<New> for $name {
                fn from(new: New) -> $name {
                    match new {
                        $(New::$variant $({ $($field),+ })? $(($($place),+))? =>
                            $name::$variant $({ $($field: mirror!(@convert $field $($with)?)),+ })?
                                $(($($place.into()),+))?,)+
                        $($pattern => $value,)?
                    }
                }
            }
        };
    )+};
}

/// Gives a released type the `Debug` text of the new one.
macro_rules! same_words {
    ($($name:ident = $new:ty;)+) => {$(
        impl core::fmt::Debug for $name {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                core::fmt::Debug::fmt(&<$new>::from(Clone::clone(self)), f)
            }
        }
    )+};
}

/// Gives a mirrored message the kinds of the new one.
macro_rules! same_kinds {
    ($name:ident = $new:ty) => {
        impl synod_machine::Kinds for $name {
            const KINDS: &'static [&'static str] = <$new as synod_machine::Kinds>::KINDS;

            fn kind(&self) -> &'static str {
                synod_machine::Kinds::kind(&<$new>::from(self.clone()))
            }
        }
    };
}

pub(super) use {mirror, same_kinds, same_words};
