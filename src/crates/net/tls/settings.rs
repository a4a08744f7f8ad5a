//! The values of the `tls-*` options that name files and choose protocol details.

/// What [`Tls::load`](super::Tls::load) builds the TLS context from. An empty string means that the option is not set.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// `tls-cert-file`.
    pub cert_file: String,
    /// `tls-key-file`.
    pub key_file: String,
    /// `tls-client-cert-file`.
    pub client_cert_file: String,
    /// `tls-client-key-file`.
    pub client_key_file: String,
    /// `tls-ca-cert-file`.
    pub ca_cert_file: String,
    /// `tls-ca-cert-dir`.
    pub ca_cert_dir: String,
    /// `tls-auth-clients`.
    pub client_auth: ClientAuth,
    /// `tls-protocols`.
    pub protocols: String,
    /// `tls-ciphers`: the TLS 1.2 cipher suites.
    pub ciphers: String,
    /// `tls-ciphersuites`: the TLS 1.3 cipher suites.
    pub ciphersuites: String,
    /// `tls-prefer-server-ciphers`.
    pub prefers_server_ciphers: bool,
    /// `tls-session-caching`.
    pub caches_sessions: bool,
}

/// Whether a client must present a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// No certificate is requested.
    No,
    /// A valid certificate is required.
    #[default]
    Required,
    /// A client may omit its certificate, but one that it presents must be valid.
    Optional,
}

/// A part of a certificate that names its holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameField {
    /// The subject's first common name.
    CommonName,
    /// The URIs among the subject's alternative names.
    Uri,
}
