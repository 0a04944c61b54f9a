//! Prints benchmark results to standard output, each next to its goal.

/// Prints benchmark results and counts how many missed their goal.
#[derive(Debug, Default)]
pub struct Report {
    /// Text printed before the name of each following benchmark result, such as the engine's name.
    pub prefix: String,
    figures: usize,
    missed_goals: usize,
}

impl Report {
    /// Prints one benchmark result. `goal` is the highest acceptable value, if there is one.
    pub fn figure(&mut self, name: &str, value: f64, unit: &str, goal: Option<f64>) {
        let ok = goal.is_none_or(|goal| value <= goal);
        let status = match goal {
            None => "-",
            Some(_) if ok => "ok",
            Some(_) => "over",
        };
        let goal = goal.map_or("-".to_owned(), |goal| format!("{} {unit}", format_value(goal)));
        let name = format!("{}{name}", self.prefix);
        println!(
            "figure {name:<64} value {:>9} {unit:<8} goal {goal:<12} {status}",
            format_value(value)
        );
        self.figures += 1;
        self.missed_goals += usize::from(!ok);
    }

    /// Prints a remark that helps to interpret the benchmark results.
    pub fn note(&self, text: &str) {
        println!("note   {text}");
    }

    /// Prints the number of benchmark results and how many of them missed their goal.
    pub fn print_summary(&self) {
        println!("total  {} results, {} over their goal", self.figures, self.missed_goals);
    }
}

/// Formats a benchmark value with about three significant digits, which is enough to print every
/// target value without rounding.
fn format_value(value: f64) -> String {
    let digits = match value.abs() {
        v if v >= 100.0 || v == 0.0 => 0,
        v if v >= 10.0 => 1,
        v if v >= 1.0 => 2,
        _ => 3,
    };
    format!("{value:.digits$}")
}

/// Returns the median of `values`, or 0 if there are none.
pub fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    match sorted.len() {
        0 => 0.0,
        n if n % 2 == 1 => sorted[n / 2],
        n => f64::midpoint(sorted[n / 2 - 1], sorted[n / 2]),
    }
}
