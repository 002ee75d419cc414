//! The cost of projects for pulls and pushes: the same images with and without projects and robots.

use std::{
    fs,
    sync::atomic::{AtomicUsize, Ordering},
    time::Instant,
};

use anyhow::Context as _;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;

use super::{
    extensions::{be_idle, cases_in_turns},
    guests::{PASSWORD, STRIDE, USERS},
};
use crate::{
    comparison::{Bench, Case},
    content::{BenchImage, BlobFamily},
    load,
    plan::KIB,
    server::Server,
};

const PROJECTS_MAX: u64 = 1000;
const ROBOTS_PER_PROJECT: usize = 10;
const MEMBERS_PER_PROJECT: usize = 20;
const CLIENTS: usize = 4;
/// The projects between two lines of progress.
const PROJECTS_PER_STEP: usize = 100;

/// Numbers of projects, each with an `Authorization` line.
type Logins = Vec<(usize, String)>;

/// Each pull or push is for another project, and with robots, by another robot.
pub(super) fn run(bench: &mut Bench) -> anyhow::Result<()> {
    let Some(side) = bench.sides.iter().find(|side| side.is_us).cloned() else { return Ok(()) };
    let projects = bench.plan.repositories.min(PROJECTS_MAX) as usize;
    let users = bench.scratch.join("users-of-projects");
    fs::write(&users, USERS).with_context(|| format!("write {}", users.display()))?;
    let all = ["read", "create", "update"];
    // Images are pushed without a login, before the projects exist.
    let policy = json!({ "anonymousPolicy": all, "defaultPolicy": all });
    let http = json!({
        "auth": { "htpasswd": { "path": users } },
        "accessControl": { "repositories": { "**": policy } },
    });
    let plain = side.clone().with(json!({ "http": http }));
    // A membership decides before the file does, so being an administrator saves alice nothing.
    let administrator =
        json!({ "users": ["alice"], "actions": ["read", "create", "update", "delete"] });
    let with_projects = plain.clone().with(json!({
        "http": { "accessControl": { "adminPolicy": administrator } },
        "projects": { "enable": true },
    }));
    let [plain, with_projects] = [plain, with_projects].map(|side| side.start(&bench.scratch));
    let (plain, with_projects) = (plain?, with_projects?);
    let begun = Instant::now();
    for server in [&plain, &with_projects] {
        fill(server, projects)?;
        bench.report.progress(&format!("{projects} images pushed"), begun)?;
    }
    let mut robots = Vec::new();
    for project in 0..projects {
        robots.extend(create_project(&with_projects, project)?);
        if (project + 1).is_multiple_of(PROJECTS_PER_STEP) {
            let step = format!("{} projects and {} robots created", project + 1, robots.len());
            bench.report.progress(&step, begun)?;
        }
    }
    [&plain, &with_projects].into_iter().try_for_each(be_idle)?;
    bench.report.progress("measuring", begun)?;
    let user: Logins = (0..projects).map(|project| (project, basic("alice", PASSWORD))).collect();
    let by_member = format!("pulls by a member of {projects} projects");
    let by_robots = |what: &str| format!("{what} by {} robots", robots.len());
    let (pulls_by_robots, pushes_by_robots) = (by_robots("pulls"), by_robots("pushes"));
    let pulls = [
        ("pulls by a user, without projects", &plain, pull(&user)),
        (by_member.as_str(), &with_projects, pull(&user)),
        (pulls_by_robots.as_str(), &with_projects, pull(&robots)),
    ];
    cases_in_turns(bench, &side, &pulls)?;
    let pushes = [
        ("pushes by a user, without projects", &plain, push(user)),
        (pushes_by_robots.as_str(), &with_projects, push(robots)),
    ];
    cases_in_turns(bench, &side, &pushes)
}

/// Pushes an image for each project.
fn fill(server: &Server, projects: usize) -> anyhow::Result<()> {
    let image = BenchImage::new(vec![BlobFamily::new(KIB).unique()], "projects");
    let case = Case::new("fill the registry", 8, move |session, project| {
        session.put_image(&format!("team-{project}/app"), "v1", &image)
    });
    load::all(&case, server, projects as u64)
}

/// Creates a project with members and robots. Returns the logins of the robots.
fn create_project(server: &Server, project: usize) -> anyhow::Result<Logins> {
    let (mut session, alice) = (server.session(), basic("alice", PASSWORD));
    let others = (1..MEMBERS_PER_PROJECT).map(|member| format!("user-{project}-{member}"));
    let members: Vec<_> = others
        .chain(["alice".to_owned()])
        .map(|user| json!({ "user": user, "role": "owner" }))
        .collect();
    let written = json!({ "name": format!("team-{project}"), "members": members });
    session.post_json("/zot/api/v1/projects?adopt=true", &alice, &written)?;
    let scopes = json!([{ "actions": ["read", "create"], "repositories": ["app", "web/**"] }]);
    let (target, mut robots) = (format!("/zot/api/v1/projects/team-{project}/robots"), Vec::new());
    for robot in 0..ROBOTS_PER_PROJECT {
        let written = json!({ "name": format!("ci-{robot}"), "scopes": scopes });
        let made = session.post_json(&target, &alice, &written)?;
        let login = made["login"].as_str().zip(made["secret"].as_str());
        let (login, secret) = login.context("the response has no login")?;
        robots.push((project, basic(login, secret)));
    }
    Ok(robots)
}

/// Pulls the image of each project with its login.
fn pull(logins: &[(usize, String)]) -> Case {
    let target = |(project, login): &(usize, String)| {
        (format!("/v2/team-{project}/app/manifests/v1"), login.clone())
    };
    let pulls: Vec<(String, String)> = logins.iter().map(target).collect();
    Case::new("pull", CLIENTS, move |session, number| {
        let (target, login) = &pulls[number as usize * STRIDE % pulls.len()];
        session.get_as(target, login).map(|response| response.bytes)
    })
}

/// Pushes a new small image to each project with its login.
fn push(logins: Logins) -> Case {
    // The numbers of operations begin anew in each turn, and tags must not.
    let (layers, pushed) = (BlobFamily::new(KIB), AtomicUsize::new(0));
    Case::new("push", CLIENTS, move |session, _| {
        let number = pushed.fetch_add(1, Ordering::Relaxed);
        let ((project, login), tag) =
            (&logins[number * STRIDE % logins.len()], format!("build-{number}"));
        session.login.clone_from(login);
        let image = BenchImage::new(vec![layers.unique()], &tag);
        session.put_image(&format!("team-{project}/app"), &tag, &image)
    })
}

fn basic(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}\r\n", STANDARD.encode(format!("{user}:{password}")))
}
