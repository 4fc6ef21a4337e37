//! Consul's tokens, policies and roles, and what they allow.
