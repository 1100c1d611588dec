//! HTTP on the admin port.
