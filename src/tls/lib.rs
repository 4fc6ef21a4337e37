//! Certificates from files, and the settings of TLS for clients of Portolan.
