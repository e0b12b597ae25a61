//! An HTTP server that answers with a function, and a clock that only records waits.

use parking_lot::Mutex;
use serde_json::{Value, json};
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_chain_rpc::{Clock, Endpoint, EndpointConfig};

#[derive(Clone)]
pub struct Request {
    /// The request line and the headers.
    pub head: String,
    pub body: Value,
}

impl Request {
    pub fn calls(&self) -> Vec<Value> {
        self.body.as_array().cloned().unwrap_or_else(|| vec![self.body.clone()])
    }

    /// Answers each call with the member `result` or `error` that `answer` returns.
    pub fn replies(&self, mut answer: impl FnMut(&Value) -> Value) -> Value {
        let mut reply = |call: &Value| {
            let mut reply = answer(call);
            reply["id"] = call["id"].clone();
            reply
        };
        match &self.body {
            Value::Array(calls) => calls.iter().map(reply).collect(),
            call => reply(call),
        }
    }

    pub fn answer(&self, answer: impl FnMut(&Value) -> Value) -> String {
        http(200, "", self.replies(answer))
    }
}

/// A response. Each of the `headers` ends with CRLF.
pub fn http(status: u16, headers: &str, body: impl ToString) -> String {
    let body = body.to_string();
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len())
}

pub fn result(result: impl Into<Value>) -> Value {
    json!({ "result": result.into() })
}

pub fn error(code: i64, message: &str) -> Value {
    json!({ "id": null, "error": { "code": code, "message": message } })
}

pub struct FakeClock {
    now: Mutex<Instant>,
    waits: Mutex<Vec<u128>>,
}

impl FakeClock {
    pub fn advance(&self, seconds: u64) {
        *self.now.lock() += Duration::from_secs(seconds);
    }

    /// The waits since the last call, in milliseconds.
    pub fn waits(&self) -> Vec<u128> {
        std::mem::take(&mut self.waits.lock())
    }
}

impl Clock for FakeClock {
    fn now(&self) -> Instant {
        *self.now.lock()
    }

    fn sleep(&self, duration: Duration) {
        *self.now.lock() += duration;
        self.waits.lock().push(duration.as_millis());
    }
}

pub struct Server {
    pub port: u16,
    pub clock: Arc<FakeClock>,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Server {
    /// `respond` gets each request and the number of those before it.
    pub fn start(respond: impl FnMut(&Request, usize) -> String + Send + 'static) -> Self {
        Self::with_tls(None, respond)
    }

    pub fn with_tls(
        tls: Option<Arc<rustls::ServerConfig>>,
        mut respond: impl FnMut(&Request, usize) -> String + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&requests);
        std::thread::spawn(move || {
            for (number, stream) in listener.incoming().enumerate() {
                let respond = |request: Request| {
                    seen.lock().push(request.clone());
                    respond(&request, number)
                };
                // Some tests make the client hang up.
                let _ = match &tls {
                    None => serve(stream.unwrap(), respond),
                    Some(tls) => {
                        let session = rustls::ServerConnection::new(Arc::clone(tls)).unwrap();
                        serve(rustls::StreamOwned::new(session, stream.unwrap()), respond)
                    }
                };
            }
        });
        let clock = Arc::new(FakeClock { now: Mutex::new(Instant::now()), waits: Mutex::default() });
        Self { port, clock, requests }
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    pub fn endpoint(&self) -> Endpoint {
        self.endpoint_with(json!({}))
    }

    pub fn endpoint_with(&self, mut settings: Value) -> Endpoint {
        settings["name"] = json!("own");
        if settings["url"].is_null() && settings["url_file"].is_null() {
            settings["url"] = json!(self.url());
        }
        let config: EndpointConfig = serde_json::from_value(settings).unwrap();
        Endpoint::with_clock(&config, self.clock.clone()).unwrap()
    }

    /// The requests since the last call.
    pub fn requests(&self) -> Vec<Request> {
        std::mem::take(&mut self.requests.lock())
    }

    /// The number of calls in each request since the last call.
    pub fn sizes(&self) -> Vec<usize> {
        self.requests().iter().map(|request| request.calls().len()).collect()
    }
}

fn serve(stream: impl Read + Write, respond: impl FnOnce(Request) -> String) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    while stream.read_line(&mut head)? > 2 {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body)?;
    let response = respond(Request { head, body: serde_json::from_slice(&body)? });
    stream.get_mut().write_all(response.as_bytes())?;
    stream.get_mut().flush()
}
