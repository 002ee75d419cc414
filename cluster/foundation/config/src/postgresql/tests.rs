//! The forms of a PostgreSQL section, and the errors of invalid ones.

use super::*;

fn from_url(url: &str) -> PostgresConfig {
    PostgresConfig { url: Some(Secret::new(url)), ..PostgresConfig::default() }
}

fn server(host: &str, port: u16) -> PostgresServer {
    PostgresServer { host: host.to_owned(), port }
}

fn problem(config: &PostgresConfig) -> String {
    let problems = config.deployment().unwrap_err();
    problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

#[test]
fn a_url_names_servers_login_and_database() {
    let found = from_url("postgresql://me:p%40ss%2F@db1,db2:6000,[::1]:7000/images").deployment();
    let found = found.unwrap();
    assert_eq!(found.servers, [server("db1", 5432), server("db2", 6000), server("::1", 7000)]);
    assert_eq!((&*found.user, &*found.database), ("me", "images"));
    assert_eq!(found.password, Some(Secret::new("p@ss/")));
    assert_eq!((&*found.schema, found.connections_max), ("zot", 16));
    let found = from_url("postgres://me@/?host=/run/postgresql&port=5433").deployment().unwrap();
    assert_eq!(found.servers, [server("/run/postgresql", 5433)]);
    assert_eq!(found.database, "me");
}

#[test]
fn login_and_authorities_may_stand_beside_the_url() {
    let config = PostgresConfig {
        username: Some("me".to_owned()),
        password: Some(Secret::new("secret")),
        ca_certificates: Some("/ca.pem".into()),
        ..from_url("postgresql://db/zot?sslmode=require")
    };
    let found = config.deployment().unwrap();
    assert_eq!((&*found.user, found.password), ("me", Some(Secret::new("secret"))));
    assert_eq!(found.tls.mode, PostgresTlsMode::VerifyAuthority);
    let insecure = PostgresConfig { url: Some(Secret::new("postgresql://db/zot")), ..config };
    assert!(problem(&insecure).contains("cacert: needs `sslmode=verify-full`"));
}

#[test]
fn options_of_other_clients_are_known() {
    let url = "postgresql://me@db/zot?sslmode=verify-full&sslrootcert=/ca.pem&sslcert=/c.pem&sslkey=/k.pem&channel_binding=require\
               &target_session_attrs=read-write&connect_timeout=3&application_name=registry";
    let found = from_url(url).deployment().unwrap();
    let tls = PostgresTls {
        mode: PostgresTlsMode::VerifyFull,
        ca_certificates: Some("/ca.pem".into()),
        certificate: Some(("/c.pem".into(), "/k.pem".into())),
        channel_binding: PostgresChannelBinding::Require,
        is_direct: false,
    };
    assert_eq!(found.tls, tls);
    assert_eq!(found.connect_timeout, Some(Duration::from_secs(3)));
    assert_eq!(found.application_name, "registry");
}

#[test]
fn invalid_settings_say_what_is_wrong_and_show_no_password() {
    for (url, expected) in [
        ("mysql://db", "must begin with `postgresql://`"),
        ("postgresql://me@/zot", "names no host"),
        ("postgresql://db/zot", "username: must be set"),
        ("postgresql://me:secr/et@db/zot", "write `%40` for `@`"),
        ("postgresql://me:secret@db/zot?sslmode=on", "`sslmode` must be"),
        ("postgresql://me@db/zot?sslcert=/c.pem", "needed together"),
        ("postgresql://me@db/zot?target_session_attrs=standby", "must be `read-write`"),
        ("postgresql://me@db/zot?sslcrl=x", "`sslcrl` is not supported"),
        ("postgresql://me@db/zot?passfile=x", "set `password_file`"),
        ("postgresql://me@db/zot?gssencmode=require", "`gssencmode` must be"),
        ("postgresql://me@db/zot?channel_binding=required", "`channel_binding` must be"),
        ("postgresql://me@db/zot?sslmode:require", "without `=`"),
        (
            "postgresql://me@db/zot?sslrootcert=system&sslmode=require",
            "needs `sslmode=verify-full`",
        ),
        (
            "postgresql://me@db/zot?sslmode=verify-ca&sslrootcert=system",
            "needs `sslmode=verify-full`",
        ),
        ("postgresql://me@db/zot?sslnegotiation=direct", "needs `sslmode=verify-full`"),
        ("postgresql://me@/zot?host=a,b,c&port=1,2", "one for each host"),
        ("host=db user=me password=my secret port=1", "in single quotes"),
        ("host=db user=me password='secret", "closing quote"),
    ] {
        let problem = problem(&from_url(url));
        assert!(problem.contains(expected) && !problem.contains("secr"), "{url}: {problem}");
    }
    assert!(problem(&PostgresConfig::default()).contains("url: names the database"));
    for name in ["Zot", "pg_zot", "1", "a\"b", "a b"] {
        let config =
            PostgresConfig { schema: Some(name.to_owned()), ..from_url("postgresql://me@db") };
        assert!(problem(&config).starts_with("postgresql.schema: must consist of"), "{name}");
    }
}

#[test]
fn hosts_and_ports_are_combined_as_in_libpq() {
    let cloud_sql = "/cloudsql/acme:europe-west1:main";
    for (rest, expected) in [
        ("/zot?host=/cloudsql/acme:europe-west1:main", vec![server(cloud_sql, 5432)]),
        ("%2Fcloudsql%2Facme%3Aeurope-west1%3Amain/zot", vec![server(cloud_sql, 5432)]),
        ("%2Frun%2Fpostgresql:5433/zot", vec![server("/run/postgresql", 5433)]),
        ("localhost:5433/zot?host=/my%20sockets", vec![server("/my sockets", 5433)]),
        (":5433/zot?host=::1", vec![server("::1", 5433)]),
        ("db:5433/zot?port=6000", vec![server("db", 6000)]),
        ("/zot?host=a,b&port=1,2", vec![server("a", 1), server("b", 2)]),
        ("/zot?host=a,b:2&port=1", vec![server("a", 1), server("b", 2)]),
    ] {
        let found = from_url(&format!("postgresql://me@{rest}")).deployment();
        assert_eq!(found.unwrap().servers, expected, "{rest}");
    }
}

#[test]
fn connection_strings_of_providers_are_accepted() {
    let with =
        |query: &str| from_url(&format!("postgres://me@db/zot?{query}")).deployment().unwrap();
    let system = with("sslrootcert=system").tls;
    assert_eq!((system.mode, system.ca_certificates), (PostgresTlsMode::VerifyFull, None));
    assert!(with("sslmode=verify-full&sslrootcert=system&sslnegotiation=direct").tls.is_direct);
    let neon = with("sslmode=require&options=endpoint%3Dep-cool-123");
    assert_eq!(neon.server_options.as_deref(), Some("endpoint=ep-cool-123"));
    assert_eq!(with("sslmode=require&supa=base-pooler.x&pgbouncer=true"), with("ssl=true"));
    assert_eq!(
        with("channel_binding=disable").tls.channel_binding,
        PostgresChannelBinding::Disable
    );
    let keepalive = with("keepalives=1&keepalives_idle=5&tcp_user_timeout=1500").keepalive;
    assert_eq!(keepalive.idle, Some(Duration::from_secs(5)));
    assert_eq!(keepalive.user_timeout, Some(Duration::from_millis(1500)));

    let keywords = r"host=db port = 6432 dbname=zot user=me password='it\'s a=b' sslmode=require";
    let url = "postgresql://me:it's%20a=b@db:6432/zot?sslmode=require";
    assert_eq!(from_url(keywords).deployment().unwrap(), from_url(url).deployment().unwrap());
}

#[test]
fn a_password_file_is_exclusive_with_a_password() {
    let with = |url| PostgresConfig { password_file: Some("/password".into()), ..from_url(url) };
    assert!(with("postgresql://me@db").deployment().unwrap().password_file.is_some());
    assert!(problem(&with("postgresql://me:x@db")).contains("password_file: cannot be used with"));
}
