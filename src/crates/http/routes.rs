//! Maps a request to its response. Nothing here waits, and no request changes the node.

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::{Method, Request, StatusCode};
use prometheus_client::encoding::prometheus_text;

use crate::access::{Denial, Peer};
use crate::board::{Board, View};
use crate::report::{NotReady, Role};
use crate::server::Settings;
use crate::{metrics, page};

type Response = hyper::Response<Full<Bytes>>;

const TEXT: &str = "text/plain; charset=utf-8";
const HTML: &str = "text/html; charset=utf-8";
const JSON: &str = "application/json";
const CHALLENGE: &str = r#"Basic realm="Holdfast", charset="UTF-8""#;

pub(crate) fn respond<Body>(
    request: &Request<Body>,
    peer: Peer,
    board: &Board,
    settings: &Settings,
) -> Response {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let response = text(StatusCode::METHOD_NOT_ALLOWED, "use GET or HEAD");
        return with(response, header::ALLOW, "GET, HEAD");
    }
    let view = || board.view(settings.stall_max);
    let path = request.uri().path();
    match path {
        "/health" => return text(StatusCode::OK, "ok"),
        "/ready" => return readiness(view(), request.uri().query()),
        _ => {}
    }
    let authorization = request.headers().get(header::AUTHORIZATION);
    let authorization = authorization.map(HeaderValue::as_bytes);
    if let Err(denial) = settings.access.check(peer, authorization) {
        if denial == Denial::WrongPassword {
            board.count_login_failure();
        }
        return refusal(denial);
    }
    match path {
        "/" => with(
            body(StatusCode::OK, HTML, page::document()),
            header::CONTENT_SECURITY_POLICY,
            &page::security_policy(),
        ),
        "/status.json" => body(StatusCode::OK, JSON, page::status(&view(), &board.points())),
        "/metrics" => {
            let metrics = metrics::encode(view(), settings.credentials.expiries());
            body(StatusCode::OK, prometheus_text::CONTENT_TYPE, metrics)
        }
        _ => text(
            StatusCode::NOT_FOUND,
            "no such page; there are /, /health, /ready and /metrics",
        ),
    }
}

fn readiness(view: View, query: Option<&str>) -> Response {
    // kubectl adds the equals sign.
    let asks_for_voter = |word| matches!(word, "voter" | "voter=");
    let must_vote = query.is_some_and(|query| query.split('&').any(asks_for_voter));
    let is_learner = view.report.is_some_and(|it| it.raft.role == Role::Learner);
    let lacks_vote = (must_vote && is_learner)
        .then(|| NotReady::new("learner", "the node has no vote until RAFT PROMOTE"));
    match view.not_ready.or(lacks_vote) {
        None => text(StatusCode::OK, "ready"),
        Some(NotReady { code, message }) => text(
            StatusCode::SERVICE_UNAVAILABLE,
            &format!("{code}: {message}"),
        ),
    }
}

fn refusal(denial: Denial) -> Response {
    let forbidden = |message| text(StatusCode::FORBIDDEN, message);
    let challenge = |message| {
        let response = text(StatusCode::UNAUTHORIZED, message);
        with(response, header::WWW_AUTHENTICATE, CHALLENGE)
    };
    match denial {
        Denial::UsersLoading => text(
            StatusCode::SERVICE_UNAVAILABLE,
            "the node has not loaded its users yet; see /ready",
        ),
        Denial::ProtectedMode => forbidden(
            "Holdfast runs in protected mode: it has no password and serves local clients only; \
             set `requirepass`, or `protected-mode no`",
        ),
        Denial::NoCertificate => forbidden("`tls-auth-clients` requires a client certificate"),
        Denial::NoPermission => forbidden("this user has no permission to run INFO"),
        Denial::NoPassword => {
            challenge("log in as an ACL user, or as `default` with `requirepass`")
        }
        Denial::WrongPassword => challenge("wrong user name or password, or the user is disabled"),
    }
}

fn text(status: StatusCode, line: &str) -> Response {
    body(status, TEXT, format!("{line}\n"))
}

fn body(status: StatusCode, content_type: &str, body: String) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let response = with(response, header::CONTENT_TYPE, content_type);
    let response = with(response, header::CACHE_CONTROL, "no-store");
    with(response, header::X_CONTENT_TYPE_OPTIONS, "nosniff")
}

fn with(mut response: Response, name: HeaderName, value: &str) -> Response {
    let value = HeaderValue::from_str(value).expect("this crate's header values are plain ASCII");
    response.headers_mut().insert(name, value);
    response
}
