//! Lets `tests/fuzz` act as a NATS server.

use std::io::Cursor;

use tokio::io::{BufReader, join, sink};

use super::{
    connection::{NatsConnection, NatsStream, read_greeting},
    credentials::NatsLogin,
};

/// Publishes a message to a server that sends these bytes. Returns whether the server has taken it.
pub async fn publish(server: Vec<u8>, message: &[u8]) -> bool {
    let stream: Box<dyn NatsStream> = Box::new(join(Cursor::new(server), sink()));
    let mut stream = BufReader::new(stream);
    let Ok(greeting) = read_greeting(&mut stream).await else { return false };
    match NatsConnection::log_in(stream, &greeting, NatsLogin::default()).await {
        Ok(mut connection) => connection.publish("subject", message).await.is_ok(),
        Err(_) => false,
    }
}
