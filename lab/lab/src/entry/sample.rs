//! [`Measured`]: a measured figure. [`Sample`]: the values that it is computed from.

/// One measured figure.
#[derive(Clone, Debug, PartialEq)]
pub struct Measured {
    /// The name, such as `mean` or `messages an entry`.
    pub name: String,
    /// The value.
    pub value: f64,
    /// Half the width of the 95 % confidence interval, if there is one.
    pub ci95: Option<f64>,
}

impl Measured {
    /// A figure without a confidence interval.
    pub fn exact(name: impl Into<String>, value: f64) -> Self {
        Measured { name: name.into(), value, ci95: None }
    }

    /// A figure with its confidence interval.
    pub fn sampled(name: impl Into<String>, value: f64, ci95: f64) -> Self {
        Measured { name: name.into(), value, ci95: Some(ci95) }
    }

    /// A figure that is only known to be at least `least`, because runs reached the experiment's
    /// limit of time or rounds. Its confidence interval is infinite.
    pub fn cut_off(name: impl Into<String>, least: f64) -> Self {
        Measured::sampled(name, least, f64::INFINITY)
    }

    /// A figure without a value, because the runs had no case of it. Its `value` is not a number.
    pub fn undefined(name: impl Into<String>) -> Self {
        Measured::exact(name, f64::NAN)
    }

    /// The ratio of two values; undefined if the divisor is 0.
    pub fn ratio(name: impl Into<String>, of: f64, to: f64) -> Self {
        if to == 0.0 { Measured::undefined(name) } else { Measured::exact(name, of / to) }
    }

    /// Whether the value is only a lower bound; see [`Measured::cut_off`].
    pub fn is_cut_off(&self) -> bool {
        self.value.is_finite() && self.ci95 == Some(f64::INFINITY)
    }

    /// The value, unless the figure is cut off or undefined.
    pub fn result(&self) -> Option<f64> {
        (self.value.is_finite() && !self.is_cut_off()).then_some(self.value)
    }

    /// The share of `hits` in `tries`. Its confidence interval has the width of Wilson's, which is
    /// not 0 for 0 hits. It is undefined without tries.
    pub fn share(name: impl Into<String>, hits: u64, tries: u64) -> Self {
        if tries == 0 {
            return Measured::undefined(name);
        }
        let n = tries as f64;
        let p = hits as f64 / n;
        let z2 = Z95 * Z95;
        let half = Z95 * (p * (1.0 - p) / n + z2 / (4.0 * n * n)).sqrt() / (1.0 + z2 / n);
        Measured::sampled(name, p, half)
    }
}

/// The normal distribution's 97.5 % quantile.
const Z95: f64 = 1.959_963_984_540_054;

/// The values of one figure.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    values: Vec<f64>,
    sorted: bool,
    /// The least of the values that are only lower bounds.
    cut_off_from: Option<f64>,
}

impl Sample {
    /// Adds a value.
    pub fn add(&mut self, value: f64) {
        self.values.push(value);
        self.sorted = false;
    }

    /// Adds a run that reached its limit: the true value is at least `least`. Figures that depend
    /// on such a value are [cut off](Measured::cut_off).
    pub fn add_cut_off(&mut self, least: f64) {
        self.add(least);
        self.cut_off_from = Some(self.cut_off_from.map_or(least, |from| from.min(least)));
    }

    /// Adds the value of a run, or its lower bound if the run was cut off before it had ended.
    pub fn add_run(&mut self, value: f64, has_ended: bool) {
        if has_ended { self.add(value) } else { self.add_cut_off(value) }
    }

    /// The number of values.
    pub fn len(&self) -> usize {
        self.values.len()
    }

    /// Whether there are no values.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// The mean; 0 if there are no values.
    pub fn mean(&self) -> f64 {
        self.values.iter().sum::<f64>() / (self.values.len().max(1) as f64)
    }

    /// The sample standard deviation.
    pub fn deviation(&self) -> f64 {
        let mean = self.mean();
        let squares: f64 = self.values.iter().map(|value| (value - mean).powi(2)).sum();
        (squares / (self.values.len().saturating_sub(1).max(1) as f64)).sqrt()
    }

    /// The largest value; 0 if there are no values.
    pub fn most(&self) -> f64 {
        self.values.iter().copied().reduce(f64::max).unwrap_or(0.0)
    }

    /// The quantile of `share`, such as 0.5 for the median, interpolated; 0 if there are no values.
    pub fn quantile(&mut self, share: f64) -> f64 {
        self.sort();
        let Some(last) = self.values.len().checked_sub(1) else { return 0.0 };
        let place = share.clamp(0.0, 1.0) * last as f64;
        let (below, above) = (self.values[place.floor() as usize], self.values[place.ceil() as usize]);
        below + (above - below) * place.fract()
    }

    /// The mean as a figure.
    pub fn mean_as(&self, name: impl Into<String>) -> Measured {
        let half = Z95 * self.deviation() / (self.values.len().max(1) as f64).sqrt();
        self.figure(name.into(), self.mean(), Some(half), self.cut_off_from.is_some())
    }

    /// The largest value as a figure.
    pub fn most_as(&self, name: impl Into<String>) -> Measured {
        self.figure(name.into(), self.most(), None, self.cut_off_from.is_some())
    }

    /// A quantile as a figure, with the confidence interval from the order statistics.
    pub fn quantile_as(&mut self, name: impl Into<String>, share: f64) -> Measured {
        let value = self.quantile(share);
        let spread = Z95 * (share * (1.0 - share) / (self.values.len().max(1) as f64)).sqrt();
        let half = (self.quantile(share + spread) - self.quantile(share - spread)) / 2.0;
        let half = (!self.is_cut_off_at(share + spread)).then_some(half);
        self.figure(name.into(), value, half, self.is_cut_off_at(share))
    }

    /// Whether a quantile of the sorted values depends on a value that is only a lower bound.
    fn is_cut_off_at(&self, share: f64) -> bool {
        let place = share.clamp(0.0, 1.0) * self.values.len().saturating_sub(1) as f64;
        self.cut_off_from.is_some_and(|from| self.values[place.ceil() as usize] >= from)
    }

    fn figure(&self, name: String, value: f64, ci95: Option<f64>, is_cut_off: bool) -> Measured {
        match self.values.len() {
            0 => Measured::undefined(name),
            _ if is_cut_off => Measured::cut_off(name, value),
            // A single value says nothing about the spread.
            1 => Measured::exact(name, value),
            _ => Measured { name, value, ci95 },
        }
    }

    fn sort(&mut self) {
        if !self.sorted {
            self.values.sort_by(f64::total_cmp);
            self.sorted = true;
        }
    }
}

impl FromIterator<f64> for Sample {
    fn from_iter<I: IntoIterator<Item = f64>>(values: I) -> Self {
        Sample { values: values.into_iter().collect(), ..Sample::default() }
    }
}

impl Extend<f64> for Sample {
    fn extend<I: IntoIterator<Item = f64>>(&mut self, values: I) {
        values.into_iter().for_each(|value| self.add(value));
    }
}
