//! Small traces for the tests, and a simulator that makes them.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use synod_web::{Error, File, Recipe, Simulator};

/// n1 wins an election with the vote of n2. A partition blocks its messages to n3, and n2 crashes
/// and starts again.
pub const ELECTION: &str = r#"{"synod_trace":1,"machine":"raft","seed":"4","nodes":[1,2,3],"roles":{"L":"leader","C":"candidate","·":"follower"}}
{"e":0,"t":10,"n":1,"in":{"k":"start","saved":0},"out":[],"role":"·","set":{"term":"0"}}
{"e":1,"t":10,"n":2,"in":{"k":"start","saved":0},"out":[],"role":"·","set":{"term":"0"}}
{"w":"fault","t":15,"what":"f0 partition n1 n2 | n3","fault":0,"kind":"partition","groups":[[1,2],[3]]}
{"e":2,"t":20,"n":1,"in":{"k":"fire","b":"election"},"out":[{"k":"send","m":0,"to":2,"kind":"vote","b":"vote, term 1"},{"k":"send","m":1,"to":3,"kind":"vote","b":"vote, term 1"}],"role":"C","set":{"term":"1"}}
{"m":1,"t":21,"fate":"blocked","by":"f0"}
{"m":0,"t":30,"fate":"delivered","e":3}
{"e":3,"t":30,"n":2,"in":{"k":"receive","from":1,"m":0,"b":"vote, term 1"},"out":[{"k":"send","m":2,"to":1,"kind":"voted","b":"voted yes"}],"set":{"term":"1","vote":"n1"}}
{"m":2,"t":40,"left":33,"fate":"delivered","e":4}
{"e":4,"t":40,"n":1,"in":{"k":"receive","from":2,"m":2,"b":"voted yes"},"out":[],"role":"L"}
{"e":5,"t":50,"n":1,"in":{"k":"fire","b":"heartbeat"},"out":[{"k":"send","m":3,"to":3,"kind":"heartbeat","routine":true,"b":"heartbeat"}],"set":{"round":"1"},"weight":"routine"}
{"m":3,"t":51,"fate":"blocked","by":"f0"}
{"w":"crash","t":55,"n":2,"what":"power is lost"}
{"e":6,"t":60,"n":1,"in":{"k":"command","id":1,"b":"put \"x\""},"out":[],"weight":"command"}
{"e":7,"t":70,"n":2,"in":{"k":"start","saved":1},"out":[],"role":"·","set":{"term":"1"},"weight":"routine"}
{"w":"fault end","t":80,"what":"f0 partition ends","fault":0}
{"end":8,"fingerprint":"00000000000000aa"}
"#;

/// Plays [`ELECTION`]. With a fault in the recipe, the command comes later.
#[derive(Default)]
pub struct Player {
    pub simulations: AtomicUsize,
    /// A simulation waits for this lock after its preview.
    pub pause: Mutex<()>,
}

impl Simulator for Player {
    fn simulate(&self, recipe: &Recipe) -> Result<String, Error> {
        self.simulations.fetch_add(1, Ordering::Relaxed);
        Ok(ELECTION.replace("\"t\":60", if recipe.get("f").is_some() { "\"t\":61" } else { "\"t\":60" }))
    }

    fn simulate_with_preview(&self, recipe: &Recipe, preview: &dyn Fn(&str)) -> Result<String, Error> {
        preview(&ELECTION[..ELECTION.find("{\"w\"").expect("a fault")]);
        drop(self.pause.lock());
        self.simulate(recipe)
    }

    fn forms(&self, _: Option<&Recipe>) -> Vec<&'static str> {
        Vec::new()
    }

    fn export(&self, form: &str, _: Option<&Recipe>, _: &str, _: &str) -> Result<File, Error> {
        Err(Error::bad(format!("there is no form {form}")))
    }
}
