//! Checks the internal links of the built site. It reads the HTML, so it sees the same anchors as a browser.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::{files_below, has_extension, read};

#[derive(Default)]
struct Page {
    anchors: BTreeSet<String>,
    links: BTreeSet<String>,
}

/// Describes each link or image whose file or anchor is missing from the site. External links are not followed.
pub fn broken(site: &Path) -> anyhow::Result<Vec<String>> {
    let site = site.canonicalize()?;
    let mut pages = BTreeMap::new();
    for path in files_below(&site)? {
        let page = if has_extension(&path, "html") { parse(&read(&path)?) } else { Page::default() };
        pages.insert(path, page);
    }
    let mut broken = Vec::new();
    for (path, page) in &pages {
        for link in page.links.iter().filter(|link| !link.contains("://") && !link.starts_with("mailto:")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { path.clone() } else { path.with_file_name(file) };
            let problem = match target.canonicalize().ok().and_then(|target| pages.get(&target)) {
                None => "no such file in the manual",
                Some(target) if !anchor.is_empty() && !target.anchors.contains(anchor) => "no such heading",
                Some(_) => continue,
            };
            broken.push(format!("{}: {link}: {problem}", path.strip_prefix(&site)?.display()));
        }
    }
    Ok(broken)
}

/// mdBook escapes `<` in text and puts attributes in double quotes, so its output needs no full HTML parser.
fn parse(html: &str) -> Page {
    let mut page = Page::default();
    for (tag, _) in html.split('<').filter_map(|rest| rest.split_once('>')) {
        let value_after = |start: &str| Some(tag.split_once(start)?.1.split_once('"')?.0.to_owned());
        page.anchors.extend(value_after(" id=\""));
        if tag.starts_with("a ") {
            page.links.extend(value_after(" href=\""));
        } else if tag.starts_with("img ") {
            page.links.extend(value_after(" src=\""));
        }
    }
    page
}
