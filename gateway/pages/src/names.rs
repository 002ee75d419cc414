//! Repositories by the parts of their names, such as the teams that have them.

use maud::{Markup, html};
use zot_search::{NameGroup, NameGroups};

use crate::{
    format, link,
    treemap::{TreemapTile, treemap},
};

/// The maximum number of groups in the picture. The others are summed up.
const PICTURED: usize = 24;

/// A picture of the space that groups take, and a list of them.
pub(crate) fn space(groups: &NameGroups) -> Markup {
    let sized: Vec<&NameGroup> = groups.largest.iter().filter(|group| group.size > 0).collect();
    let (pictured, others) = sized.split_at(sized.len().min(PICTURED));
    let mut tiles: Vec<TreemapTile> = pictured
        .iter()
        .map(|group| TreemapTile {
            name: group.name.clone(),
            size: group.size,
            link: Some(address(group)),
        })
        .collect();
    let rest = others.iter().map(|group| group.size).fold(groups.others_size, u64::saturating_add);
    if rest > 0 {
        tiles.push(TreemapTile { name: "others".to_owned(), size: rest, link: None });
        tiles.sort_by_key(|tile| std::cmp::Reverse(tile.size));
    }
    let mut named: Vec<&NameGroup> = groups.largest.iter().collect();
    named.sort_by_key(|group| &group.name);
    html! {
        @if tiles.len() > 1 { (treemap(&tiles)) }
        ul.names data-arrows {
            @for group in named {
                li {
                    a href=(address(group)) { (group.name) }
                    span.quiet { " " @if !is_single(group) { (format::number(group.repositories as u64)) " · " } (format::size(group.size)) }
                }
            }
        }
        p.quiet { "These are the sizes of the repositories' tagged images, added up. A layer that several repositories share is stored once, so disks and quotas can show less." }
        @if groups.others > 0 {
            p.quiet { "These use the most space. " (format::count(groups.others as u64, "name is", "names are")) " not in this list: search for them." }
        }
    }
}

fn is_single(group: &NameGroup) -> bool {
    group.is_repository && group.repositories == 1
}

/// The page of the only repository, or that of all in the group.
fn address(group: &NameGroup) -> String {
    if is_single(group) { link::repository(&group.name) } else { link::within(&group.name) }
}
