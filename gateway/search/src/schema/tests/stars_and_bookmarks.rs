//! The repositories that users starred or bookmarked.

use zot_contract::UserRecord;

use super::*;

#[tokio::test]
async fn stars_are_counted_and_bookmarks_are_ones_own() {
    let library = Library::of(async |registry| {
        some_images(registry).await;
        for (user, starred, bookmarked) in
            [("alice", &["base", "team/app"][..], &["base"][..]), ("bob", &["base"], &[])]
        {
            let names = |names: &[&str]| names.iter().map(|name| name.parse().unwrap()).collect();
            let record = UserRecord {
                starred: names(starred),
                bookmarked: names(bookmarked),
                ..UserRecord::default()
            };
            registry
                .save_user(
                    &zot_contract::CallContext::internal(),
                    &user.parse().unwrap(),
                    None,
                    &record,
                )
                .await
                .unwrap();
        }
    })
    .await;
    let run_query = async |query: &str| {
        let person = Person { name: Some("alice".parse().unwrap()), sees: None };
        library.run_query_as(person, query).await.1["data"].clone()
    };
    let starred = "{StarredRepos(requestedPage: {sortBy: STARS}) {Results {Name StarCount IsStarred IsBookmarked}}}";
    let (base, app) = (
        json!({ "Name": "base", "StarCount": 2, "IsStarred": true, "IsBookmarked": true }),
        json!({ "Name": "team/app", "StarCount": 1, "IsStarred": true, "IsBookmarked": false }),
    );
    assert_eq!(run_query(starred).await["StarredRepos"]["Results"], json!([base, app]));
    assert_eq!(
        run_query("{BookmarkedRepos {Results {Name}}}").await["BookmarkedRepos"]["Results"],
        json!([{ "Name": "base" }])
    );
    assert_eq!(
        library.run_query("{BookmarkedRepos {Results {Name}}}").await["BookmarkedRepos"]["Results"],
        json!([])
    );
    library.search.note_user(&"alice".parse().unwrap(), &UserRecord::default());
    assert_eq!(run_query(starred).await["StarredRepos"]["Results"], json!([]));
    assert!(
        library
            .registry
            .find_user(&zot_contract::CallContext::internal(), &"alice".parse().unwrap())
            .await
            .unwrap()
            .is_some()
    );
}
