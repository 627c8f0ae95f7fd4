//! Submits the form of the console as a browser would, without changing a control.

use futures::future::try_join_all;
use url::form_urlencoded::Serializer;

use crate::Result;
use crate::web::{Site, send};

const SUBMITS: usize = 2;

/// The name and the value of each control that a browser would send.
pub(super) type Form = Vec<(String, String)>;

pub(super) async fn read_form(site: &Site, record_type: &str, id: u64) -> Result<Form> {
    let request = format!("GET /db/edit?type={record_type}&key={id}");
    let page = send(&site.address, &request, &[&site.cookie().await?], "").await?.text().await?;
    let (_, form) = page.split_once(r#"action="/db/edit""#).ok_or_else(|| format!("there is no form in {page}"))?;

    let mut controls = Form::new();
    let mut select = None;
    // Texts and attributes have no `<` and no `>` of their own.
    for (tag, text) in form.split('<').filter_map(|element| element.split_once('>')) {
        let attribute = |name: &str| Some(unescaped(tag.split_once(&format!(" {name}=\""))?.1.split_once('"')?.0));
        let has_flag = |flag: &str| tag.rsplit('"').step_by(2).any(|outside| outside.split(' ').any(|it| it == flag));
        let is_choice = matches!(attribute("type").as_deref(), Some("checkbox" | "radio"));
        match tag.split(' ').next() {
            Some("input") if is_choice && !has_flag("checked") => {}
            Some("input") => {
                let value = attribute("value").unwrap_or(if is_choice { "on" } else { "" }.to_owned());
                controls.extend(attribute("name").map(|name| (name, value)));
            }
            Some("textarea") => {
                let text = unescaped(text.strip_prefix('\n').unwrap_or(text)).replace('\n', "\r\n");
                controls.extend(attribute("name").map(|name| (name, text)));
            }
            Some("select") => select = attribute("name"),
            Some("option") if has_flag("selected") => controls.extend(select.take().zip(attribute("value"))),
            _ => {}
        }
    }
    Ok(controls)
}

fn unescaped(html: &str) -> String {
    html.replace("&lt;", "<").replace("&gt;", ">").replace("&quot;", "\"").replace("&amp;", "&")
}

/// Submits the form several times at once. Only one of these may find its key free.
pub(super) async fn submit_as_new(site: &Site, mut form: Form) -> Result {
    form.retain(|(name, _)| name != "key" && name != "before");
    let body = Serializer::new(String::new()).extend_pairs(&form).finish();
    let origin = format!("origin: http://{}", site.address);
    let headers = [&site.cookie().await?, &origin, "content-type: application/x-www-form-urlencoded"];

    let mut refusals = Vec::new();
    for answer in try_join_all([(); SUBMITS].map(|()| send(&site.address, "POST /db/edit", &headers, &body))).await? {
        if answer.status != 303 {
            refusals.push(answer.text().await?);
        }
    }
    let is_taken = |page: &String| page.contains("A record with this key exists");
    assert!(refusals.len() == SUBMITS - 1 && refusals.iter().all(is_taken), "{form:?}: {refusals:?}");
    Ok(())
}
