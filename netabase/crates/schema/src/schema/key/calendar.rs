//! The proleptic Gregorian calendar. Tools need it for the keys of all date types, without the crates of those types.
//!
//! The functions count years from March, so that the leap day is the last day of a year.

/// The calendar repeats after an era of 400 years.
const DAYS_PER_ERA: i128 = 146_097;

/// The days from 0000-03-01 to 1970-01-01.
const DAYS_BEFORE_1970: i128 = 719_468;

/// Returns the days since 1970-01-01. Does not check that the date exists.
pub(crate) fn days(year: i128, month: i128, day: i128) -> i128 {
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let in_era = days_before_year(year.rem_euclid(400)) + days_before_month(month) + day - 1;
    year.div_euclid(400) * DAYS_PER_ERA + in_era - DAYS_BEFORE_1970
}

/// Returns the year, the month and the day, given the days since 1970-01-01.
pub(crate) fn date(days: i128) -> (i128, i128, i128) {
    let days = days + DAYS_BEFORE_1970;
    let in_era = days.rem_euclid(DAYS_PER_ERA);
    let year = (in_era - in_era / 1_460 + in_era / 36_524 - in_era / (DAYS_PER_ERA - 1)) / 365;
    let in_year = in_era - days_before_year(year);
    let month = (5 * in_year + 2) / 153;
    let (year, day) = (days.div_euclid(DAYS_PER_ERA) * 400 + year, in_year - days_before_month(month) + 1);
    if month < 10 { (year, month + 3, day) } else { (year + 1, month - 9, day) }
}

fn days_before_year(year_of_era: i128) -> i128 {
    year_of_era * 365 + year_of_era / 4 - year_of_era / 100
}

fn days_before_month(month_from_march: i128) -> i128 {
    (153 * month_from_march + 2) / 5
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_days_of_two_eras_follow_each_other() {
        let mut number = days(-400, 1, 1);
        for year in -400..400 {
            let february = if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) { 29 } else { 28 };
            for (month, length) in (1..).zip([31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]) {
                for day in 1..=length {
                    assert_eq!((days(year, month, day), date(number)), (number, (year, month, day)));
                    number += 1;
                }
            }
        }
        assert_eq!(days(1970, 1, 1), 0);
    }
}
