//! The cost of projects for pulls: the same images with and without projects and robots.

use std::fs;

use anyhow::Context as _;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;

use super::{
    extensions::cases_in_turns,
    guests::{PASSWORD, STRIDE, USERS},
};
use crate::{
    comparison::{Bench, Case},
    content::{BenchImage, BlobFamily},
    plan::KIB,
    server::Server,
};

const PROJECTS_MAX: u64 = 1000;
const ROBOTS_PER_PROJECT: usize = 10;
const MEMBERS_PER_PROJECT: usize = 20;
const CLIENTS: usize = 4;

/// Each pull is for another project, and with robots, by another robot.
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
    let image = BenchImage::new(vec![BlobFamily::new(KIB).unique()], "projects");
    for server in [&plain, &with_projects] {
        let mut session = server.session();
        for project in 0..projects {
            session.put_image(&format!("team-{project}/app"), "v1", &image)?;
        }
    }
    let robots = create_projects(&with_projects, projects)?;
    let as_user = || (0..projects).map(|project| (project, basic("alice", PASSWORD))).collect();
    let by_member = format!("pulls by a member of {projects} projects");
    let by_robots = format!("pulls by {} robots", robots.len());
    let cases = [
        ("pulls by a user, without projects", &plain, pull(as_user())),
        (by_member.as_str(), &with_projects, pull(as_user())),
        (by_robots.as_str(), &with_projects, pull(robots)),
    ];
    cases_in_turns(bench, &side, &cases)
}

/// Creates the projects. Returns the project and the login of each robot.
fn create_projects(server: &Server, projects: usize) -> anyhow::Result<Vec<(usize, String)>> {
    let (mut session, mut robots) = (server.session(), Vec::new());
    let alice = basic("alice", PASSWORD);
    for project in 0..projects {
        let others = (1..MEMBERS_PER_PROJECT).map(|member| format!("user-{project}-{member}"));
        let members: Vec<_> = others
            .chain(["alice".to_owned()])
            .map(|user| json!({ "user": user, "role": "owner" }))
            .collect();
        let written = json!({ "name": format!("team-{project}"), "members": members });
        session.post_json("/zot/api/v1/projects?adopt=true", &alice, &written)?;
        for robot in 0..ROBOTS_PER_PROJECT {
            let scopes = json!([{ "actions": ["read"], "repositories": ["app", "web/**"] }]);
            let written = json!({ "name": format!("ci-{robot}"), "scopes": scopes });
            let target = format!("/zot/api/v1/projects/team-{project}/robots");
            let made = session.post_json(&target, &alice, &written)?;
            let login = made["login"].as_str().zip(made["secret"].as_str());
            let (login, secret) = login.context("the response has no login")?;
            robots.push((project, basic(login, secret)));
        }
    }
    Ok(robots)
}

/// Pulls the image of each project with its login.
fn pull(logins: Vec<(usize, String)>) -> Case {
    let target = |(project, login)| (format!("/v2/team-{project}/app/manifests/v1"), login);
    let pulls: Vec<(String, String)> = logins.into_iter().map(target).collect();
    Case::new("pull", CLIENTS, move |session, number| {
        let (target, login) = &pulls[number as usize * STRIDE % pulls.len()];
        session.get_as(target, login).map(|response| response.bytes)
    })
}

fn basic(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}\r\n", STANDARD.encode(format!("{user}:{password}")))
}
