//! Network connectors as users write them.
