//! [`BoxedWorld`]: a small world without the type of its machine.

use std::any::Any;
use std::sync::Arc;

use super::model::Demand;
use super::{Action, End, Footprint, Model, Orbit, Path, Property};

type AnyState = Arc<dyn Any + Send + Sync>;

/// A [`SmallWorld`](super::SmallWorld) of any machine. A program that explores many machines
/// compiles the search only once for all of them, and pays one more allocation for each state.
pub struct BoxedWorld {
    world: Box<dyn AnyWorld>,
    properties: Vec<Property<Self>>,
}

impl BoxedWorld {
    /// Hides the type of a world.
    pub fn new(world: impl Model<Action = Action, State: 'static> + 'static) -> Self {
        let mut properties = Vec::new();
        for (index, Property { name, demand }) in world.properties().iter().enumerate() {
            properties.push(match demand {
                Demand::Always(_) => Property::always(name, check(index)),
                Demand::Eventually(_) => Property::eventually(name, check(index)),
                Demand::Sometimes(_) => Property::sometimes(name, test(index)),
            });
        }
        BoxedWorld { world: Box::new(world), properties }
    }
}

fn check(property: usize) -> impl Fn(&BoxedWorld, &AnyState) -> Result<(), String> {
    move |boxed, state| boxed.world.check(property, state)
}

fn test(property: usize) -> impl Fn(&BoxedWorld, &AnyState) -> bool {
    move |boxed, state| boxed.world.check(property, state).is_ok()
}

fn typed<S: 'static>(state: &AnyState) -> &S {
    state.downcast_ref().expect("a world gets only its own states")
}

/// Declares `AnyWorld`, which is [`Model`] with boxed states, and forwards the listed methods.
macro_rules! forward {
    ($(fn $name:ident($($state:ident),*; $($argument:ident: $type:ty),*) -> $output:ty;)+) => {
        trait AnyWorld: Sync {
            fn initial(&self) -> Vec<AnyState>;
            fn apply(&self, state: &AnyState, action: &Action, next: &mut Vec<AnyState>);
            fn check(&self, property: usize, state: &AnyState) -> Result<(), String>;
            $(fn $name(&self, $($state: &AnyState,)* $($argument: $type),*) -> $output;)+
        }

        impl<M: Model<Action = Action, State: 'static>> AnyWorld for M {
            fn initial(&self) -> Vec<AnyState> {
                Model::initial(self).into_iter().map(|state| Arc::new(state) as AnyState).collect()
            }

            fn apply(&self, state: &AnyState, action: &Action, next: &mut Vec<AnyState>) {
                let mut states = Vec::new();
                Model::apply(self, typed(state), action, &mut states);
                next.extend(states.into_iter().map(|state| Arc::new(state) as AnyState));
            }

            fn check(&self, property: usize, state: &AnyState) -> Result<(), String> {
                match &self.properties()[property].demand {
                    Demand::Always(check) | Demand::Eventually(check) => check(self, typed(state)),
                    Demand::Sometimes(test) => test(self, typed(state)).then_some(()).ok_or_else(String::new),
                }
            }

            $(fn $name(&self, $($state: &AnyState,)* $($argument: $type),*) -> $output {
                Model::$name(self, $(typed($state),)* $($argument),*)
            })+
        }

        impl Model for BoxedWorld {
            type State = AnyState;
            type Action = Action;

            fn initial(&self) -> Vec<AnyState> {
                self.world.initial()
            }

            fn apply(&self, state: &AnyState, action: &Action, next: &mut Vec<AnyState>) {
                self.world.apply(state, action, next);
            }

            fn properties(&self) -> &[Property<Self>] {
                &self.properties
            }

            $(fn $name(&self, $($state: &AnyState,)* $($argument: $type),*) -> $output {
                self.world.$name($($state,)* $($argument),*)
            })+
        }
    };
}

forward! {
    fn actions(state; actions: &mut Vec<Action>) -> ();
    fn fingerprint(state;) -> u64;
    fn end(state; actions: &[Action]) -> End;
    fn has_footprints(;) -> bool;
    fn footprint(state; action: &Action) -> Footprint;
    fn touched(before, after;) -> u32;
    fn has_symmetry(;) -> bool;
    fn orbit(state;) -> Orbit;
    fn symmetry(;) -> Option<String>;
    fn remarks(;) -> Vec<String>;
    fn tell(; path: &Path) -> Vec<String>;
    fn draw(; path: &Path) -> Option<String>;
}
