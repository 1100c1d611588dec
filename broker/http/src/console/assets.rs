//! The stylesheet, the script and the icon, embedded in the binary.

use std::sync::LazyLock;

use axum::Router;
use axum::http::header;
use axum::routing::get;
use sha2::{Digest, Sha256};

use crate::App;

/// The name, the media type and the content of each file.
const FILES: [(&str, &str, &str); 3] = [
    (
        "console.css",
        "text/css; charset=utf-8",
        include_str!("../../assets/console.css"),
    ),
    (
        "console.js",
        "text/javascript; charset=utf-8",
        include_str!("../../assets/console.js"),
    ),
    (
        "logo.svg",
        "image/svg+xml",
        include_str!("../../assets/logo.svg"),
    ),
];

/// The URL changes with the content, so browsers can cache the files across upgrades.
pub(super) fn url(name: &str) -> String {
    static VERSION: LazyLock<String> = LazyLock::new(|| {
        let digest = Sha256::digest(FILES.map(|(.., content)| content).concat());
        hex::encode(&digest[..6])
    });
    format!("/admin/assets/{name}?v={}", *VERSION)
}

pub(super) fn routes() -> Router<App> {
    let mut router = Router::new();
    for (name, media_type, content) in FILES {
        let headers = [
            (header::CONTENT_TYPE, media_type),
            (header::CACHE_CONTROL, "max-age=86400"),
        ];
        let path = format!("/admin/assets/{name}");
        router = router.route(&path, get(move || std::future::ready((headers, content))));
    }
    router
}
