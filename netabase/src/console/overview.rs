//! The first page: the members, the record types and the events.

use axum::response::Response;
use maud::{Markup, html};

use super::layout::{Section, Site};
use super::model::Model;
use super::monitor::Tone;
use super::schema::index_tags;
use super::values::{ago, bytes, counted, number, prose};
use crate::cluster::Role;
use crate::network::PeerConnection;
use crate::tools::{Fault, Finding, MemberOverview, Overview, short_id};

pub(super) async fn show(site: Site) -> Response {
    let mut types = Vec::new();
    for record_type in Model::all(site.records()).unwrap_or_default() {
        types.push((site.monitor().count(site.records(), &record_type.name).await, record_type));
    }
    let state = site.monitor().state();
    let overview = state.overview.filter(|_| state.error.is_none()).unwrap_or_default();
    let answering = overview.members.iter().filter(|member| member.state.is_some()).count();
    let title = if site.is_store() { "Store" } else { "Cluster" };
    let content = html! {
        header #title data-live { div { h1 { (title) } p.muted.value { (overview.cluster.as_deref().unwrap_or_default()) } } }
        div #findings .stack data-live {
            @if let Some(error) = &state.error { p.notice.bad { strong { "The cluster is unavailable" } (prose(error)) } }
            @for finding in &overview.findings {
                p.notice.(Tone::of(finding.fault).class()) { strong { (prose(&finding.problem)) } (prose(&finding.advice)) }
            }
        }
        dl #figures .figures.card data-live {
            div { dt { "Records" } dd { (count(types.iter().map(|(count, _)| *count).sum())) } }
            @if overview.cluster.is_some() {
                div { dt { "Round" } dd { (number(overview.round)) } }
                @if !site.is_directory() {
                    div { dt { "Nodes up" } dd { (answering) small { " of " (overview.members.len()) } } }
                    div { dt { "Leader" } dd #leader { (overview.leader.map_or("none".to_owned(), short_id)) } }
                }
            }
        }
        section #members .members data-live aria-label="Members" {
            @for member in &overview.members { (member_card(&site, &overview, member)) }
        }
        div.columns {
            section.card {
                h2 { "Record types" }
                ul #types .rows data-live { @for (records, record_type) in &types { (type_row(&site, record_type, *records)) } }
            }
            section.card {
                h2 { "Events" }
                ol #events .rows.events data-live {
                    @for (at, tone, text) in &state.events {
                        li.dot.(tone.class()) { span { (prose(text)) } time { (ago(at.elapsed())) } }
                    }
                }
            }
        }
    };
    site.page(Section::Cluster, Ok(content))
}

fn count(count: Option<u64>) -> String {
    count.map_or("–".to_owned(), number)
}

fn member_card(site: &Site, overview: &Overview, member: &MemberOverview) -> Markup {
    let leads = overview.leader == Some(member.peer_id);
    let is_stall = |finding: &Finding| finding.fault == Fault::StalledNode && finding.member == Some(member.peer_id);
    let (class, label) = match &member.state {
        Some(_) if site.is_directory() => ("accent", "This directory"),
        None if !site.is_directory() => ("bad", "No answer"),
        _ if overview.findings.iter().any(is_stall) => ("bad", "Stalled"),
        _ if leads => ("accent", "Leader"),
        _ if member.role == Role::Voter => ("neutral", "Voter"),
        _ => ("neutral", "Learner"),
    };
    let state = member.state.as_ref();
    let figures = [
        ("Lag", state.map(|state| counted(state.lag, "round"))),
        ("Free disk", state.and_then(|state| state.free_bytes).map(bytes)),
        ("Store", state.map(|state| bytes(state.store_bytes))),
        ("Log", state.map(|state| bytes(state.log_bytes))),
    ];
    let backup = member.backups.as_ref().map(|backups| ("Last backup", Some(backups.age.map_or("none".into(), ago))));
    let continuous = member.backups.as_ref().and_then(|backups| backups.continuous);
    let backup_lag = continuous.map(|continuous| ("Backup lag", Some(format!("{} s", continuous.lag.as_secs()))));
    let figures = figures.into_iter().chain(backup).chain(backup_lag);
    html! {
        article.card.member.leads[leads].down[state.is_none()] {
            header { h3 title=(member.peer_id) { (short_id(member.peer_id)) } span.badge.(class) { (label) } }
            @for address in &member.addresses { p.muted.value { (address) } }
            dl { @for (name, figure) in figures { div { dt { (name) } dd { (figure.as_deref().unwrap_or("–")) } } } }
            @if !member.connections.is_empty() {
                ul.connections aria-label="Connections" { @for connection in &member.connections { (connection_row(member, connection)) } }
            }
        }
    }
}

/// The errors at the other addresses of a connected node do not matter.
fn connection_row(member: &MemberOverview, connection: &PeerConnection) -> Markup {
    html! {
        li {
            span title=(connection.peer_id) { (short_id(connection.peer_id)) } ": "
            @if let Some(route) = connection.route {
                (route)
                @if let Some(round_trip) = member.round_trips.get(&connection.peer_id) { ", " (round_trip.as_millis()) " ms" }
            } @else {
                strong { "not connected" }
                @for error in &connection.errors { p.muted.value { (error) } }
            }
        }
    }
}

fn type_row(site: &Site, record_type: &Model, records: Option<u64>) -> Markup {
    html! {
        li {
            div {
                a.name href=(site.type_link("records", &record_type.name)) { (record_type.name) }
                div.tags { (index_tags(site, record_type)) }
            }
            span.count { (count(records)) }
        }
    }
}
