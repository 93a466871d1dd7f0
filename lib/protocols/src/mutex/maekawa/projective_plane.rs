//! Finite projective planes, as in Maekawa 1985, section 4: any two lines intersect in exactly one
//! point.
//!
//! A plane of order q has N = q² + q + 1 points and as many lines, each with q + 1 points. It
//! exists for every prime power q. Singer ("A Theorem in Finite Projective Geometry", 1938) showed
//! that one line determines the whole plane. The points are numbered by the powers of a generator
//! of the field with q³ elements. Multiplication by the generator maps lines to lines, so all lines
//! are shifts of one, a *difference set*: each number from 1 to N-1 is the difference of exactly
//! one pair of its elements. The set contains 0, so the shift by i contains i, and each process is
//! in its own request set.

use alloc::vec;
use alloc::vec::Vec;

/// The highest available order, with 1,057 points.
pub const ORDER_MAX: u32 = 32;

/// The number of points of a plane.
pub const fn points(order: u32) -> u32 {
    order * order + order + 1
}

/// A line of a plane, in ascending order from 0. Its shifts modulo [`points`] are all lines. `None`
/// if the order is neither 1 nor a prime power, or above [`ORDER_MAX`].
///
/// ```
/// use synod_protocols::mutex::maekawa::difference_set;
/// assert_eq!(difference_set(2), Some(vec![0, 1, 3])); // the Fano plane
/// assert_eq!(difference_set(6), None);                // no plane of order 6 exists (Tarry 1901)
/// ```
pub fn difference_set(order: u32) -> Option<Vec<u32>> {
    if order == 1 {
        // The triangle: three points and three lines of two. It is not a projective plane by the
        // axioms, but gives the sets for three processes.
        return Some(vec![0, 1]);
    }
    if order > ORDER_MAX {
        return None;
    }

    let (prime, exponent) = prime_power(order)?;
    let field = Field::new(prime, 3 * exponent);
    let points = points(order);
    // x generates the field with q³ elements, and the point of an element xᵉ is e modulo N. This is
    // the line through the points of 1 = x⁰ and x = x¹. Besides x⁰ it contains x + s for each s in
    // the subfield with q elements, which are 0 and the powers of xᴺ.
    let scalars = (0..order - 1).map(|step| field.powers[(step * points) as usize]);
    let mut line: Vec<u32> =
        core::iter::once(0).chain(scalars).map(|s| field.log_of_x_plus(s) % points).collect();
    // This is the point of x⁰.
    line.push(0);
    line.sort_unstable();
    Some(line)
}

/// The prime and the exponent, if `number` is a prime power.
fn prime_power(number: u32) -> Option<(u32, u32)> {
    let prime = (2..=number).find(|divisor| number.is_multiple_of(*divisor))?;
    let mut rest = number;
    let mut exponent = 0;
    while rest.is_multiple_of(prime) {
        rest /= prime;
        exponent += 1;
    }
    (rest == 1).then_some((prime, exponent))
}

/// A finite field, as the powers of x modulo a primitive polynomial. An element is a number whose
/// digits to the base `prime` are its coefficients, the constant one lowest.
struct Field {
    prime: u32,
    /// `powers[e]` is xᵉ. Contains all elements except zero.
    powers: Vec<u32>,
}

impl Field {
    fn new(prime: u32, degree: u32) -> Self {
        let size = prime.pow(degree);
        // The candidates for the polynomial are tried in turn, until one is primitive.
        (1..size)
            .find_map(|polynomial| powers_of_x(prime, degree, polynomial))
            .map(|powers| Field { prime, powers })
            .expect("a primitive polynomial of every degree exists over every prime field")
    }

    /// The exponent e with xᵉ = x + s.
    fn log_of_x_plus(&self, s: u32) -> u32 {
        // s + x: increments the second digit, without carry.
        let digit = s / self.prime % self.prime;
        let sum = s - digit * self.prime + (digit + 1) % self.prime * self.prime;
        let index = self.powers.iter().position(|power| *power == sum);
        u32::try_from(index.expect("every element but zero is a power of x")).expect("fields are small")
    }
}

/// All powers of x modulo xᵈ - r, where `remainder` has the digits of r. `None` if they repeat too
/// early, because then the polynomial is not primitive.
fn powers_of_x(prime: u32, degree: u32, remainder: u32) -> Option<Vec<u32>> {
    let size = prime.pow(degree);
    // The value of the highest digit's place.
    let top = prime.pow(degree - 1);
    let mut powers = Vec::with_capacity(size as usize - 1);
    let mut power = 1;
    loop {
        powers.push(power);
        // Multiply by x: shift the digits, and replace the highest one by that many remainders.
        let overflow = power / top;
        let shifted = power % top * prime;
        power = add_multiple(prime, shifted, overflow, remainder);
        if power == 1 {
            return (powers.len() == size as usize - 1).then_some(powers);
        }
        if power == 0 || powers.len() == size as usize {
            return None;
        }
    }
}

/// `a + factor · b`, digit by digit and modulo `prime`, without carry.
fn add_multiple(prime: u32, mut a: u32, factor: u32, mut b: u32) -> u32 {
    let mut place = 1;
    let mut sum = 0;
    while a > 0 || b > 0 {
        sum += (a % prime + factor * (b % prime)) % prime * place;
        a /= prime;
        b /= prime;
        place = place.saturating_mul(prime);
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_difference_occurs_exactly_once() {
        for order in 1..=ORDER_MAX {
            let Some(line) = difference_set(order) else {
                assert!(prime_power(order).is_none(), "order {order} is a prime power");
                continue;
            };
            let points = points(order);
            assert_eq!(line.len(), order as usize + 1, "order {order}: {line:?}");
            let mut seen = vec![0; points as usize];
            for a in &line {
                for b in &line {
                    seen[((a + points - b) % points) as usize] += 1;
                }
            }
            assert!(seen[1..].iter().all(|count| *count == 1), "order {order}: {line:?}");
        }
    }

    #[test]
    fn orders_that_are_no_prime_powers_are_refused() {
        for order in [0, 6, 10, 12, 14, 15, 18, 20, ORDER_MAX + 1, 37] {
            assert_eq!(difference_set(order), None, "order {order}");
        }
    }
}
