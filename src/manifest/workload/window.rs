//! Decodes and renders `spec.update.window`.

use jiff::civil::Time;
use jiff::tz::TimeZone;

use super::render::Object;
use crate::domain::spec::UpdateWindow;
use crate::manifest::enums::{self, choice};
use crate::manifest::schema;
use crate::yaml::field::Field;

/// Decodes `spec.update.window`.
pub fn window(field: &Field) -> Option<UpdateWindow> {
    let members = field.members(&schema::UPDATE_WINDOW)?;
    let days = members.or_default("days", |field| {
        let expected = "a list of days such as [sat, sun]";
        let days = field.list_of(expected, |_, day| choice(enums::WEEKDAY)(day))?;
        if days.is_empty() {
            return field.reject("the list is empty; omit it to allow every day");
        }
        Some(days)
    });
    let (start, end) = (members.required("start", time), members.required("end", time));
    let time_zone = members.or("timeZone", TimeZone::UTC, time_zone);
    members.if_valid(UpdateWindow { days, start: start?, end: end?, time_zone })
}

/// Decodes the IANA name of a time zone.
pub fn time_zone(field: &Field) -> Option<TimeZone> {
    field.parse_opt("the name of a time zone, such as Europe/Oslo or UTC", |name| {
        TimeZone::get(name).ok().filter(|zone| zone.iana_name().is_some())
    })
}

fn time(field: &Field) -> Option<Time> {
    field.parse_opt("a time of day from 00:00 to 23:59", |text| Time::strptime("%H:%M", text).ok())
}

/// Renders `spec.update.window`.
pub fn window_json(window: &UpdateWindow) -> Object {
    let UpdateWindow { days, start, end, time_zone } = window;
    let days: Vec<_> = days.iter().map(|day| enums::name_of(enums::WEEKDAY, day)).collect();
    let text = |time: &Time| format!("{:02}:{:02}", time.hour(), time.minute());
    Object::default()
        .with("days", days)
        .with("start", text(start))
        .with("end", text(end))
        .with("timeZone", time_zone.iana_name())
}
