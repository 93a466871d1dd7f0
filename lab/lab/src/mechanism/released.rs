//! Entries whose released subject has a machine with numbers or letters as keys.
//!
//! Such a machine and its successor have enums of the same shape, but share no type. So each
//! family's module `released` compiles the same ensemble once more, with another module `machine`.

/// Defines a released entry, which differs from its successor only in its ensemble.
macro_rules! released_entry {
    ($name:ident: $successor:ident, $ensemble:ty, $make:expr $(, $history:expr)?) => {
        #[doc = concat!("As [`", stringify!($successor), "`], with the released machine.")]
        #[deprecated(note = "use the entry whose name ends with Mechanism")]
        pub struct $name;

        impl Mechanism for $name {
            type Subject = EnsembleSubject<$ensemble>;

            const ABOUT: &'static About = $successor::ABOUT;
            const CARD: &'static Card = $successor::CARD;
            const REASONS: &'static [Reason] = $successor::REASONS;

            fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
                EnsembleSubject::new($make(plan, settings))
            }

            $(fn client_history(
                subject: &mut Self::Subject,
            ) -> Result<&mut crate::client_history::ClientHistory, &'static str> {
                $history(subject.ensemble_mut())
            })?

            fn space(&self, settings: &Settings) -> synod_sim::Swarm {
                $successor.space(settings)
            }

            fn check_settings(&self, settings: &Settings, nodes: u64) -> Result<(), String> {
                $successor.check_settings(settings, nodes)
            }

            fn shape(&self, plan: &mut Plan, settings: &Settings) {
                $successor.shape(plan, settings);
            }

            fn stage(&self, plan: &mut Plan, settings: &Settings) {
                $successor.stage(plan, settings);
            }
        }
    };
}
pub(super) use released_entry;
