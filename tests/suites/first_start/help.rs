//! `zot --help`, the man pages and the shell completions.

use super::Home;

#[test]
fn the_help_the_man_pages_and_the_completions_have_the_same_commands() {
    let home = Home::new();
    let help = home.run(&["--help"]);
    let (groups, _) = help.split_once("\nOptions:\n").unwrap();
    assert!(groups.contains("\nServer and configuration:\n  serve  "), "{help}");
    assert!(groups.contains("\nProjects:\n  project  "), "{help}");
    let commands: Vec<&str> =
        groups.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).collect();
    assert!(commands.contains(&"init") && commands.contains(&"user"), "{help}");

    home.run(&["manual", "man"]);
    let (overview, completions) = (home.read("man/zot.1"), home.run(&["completions", "fish"]));
    for command in commands {
        assert!(home.path(&format!("man/zot-{command}.1")).is_file(), "{command}");
        assert!(overview.contains(&format!("zot-{command}(1)").replace('-', "\\-")), "{command}");
        assert!(completions.contains(&format!("-a \"{command}\"")), "{command}");
    }
    let own = home.run(&["help", "user"]);
    assert!(own.contains("\n  passwd ") && !own.contains("Projects:"), "{own}");
}
