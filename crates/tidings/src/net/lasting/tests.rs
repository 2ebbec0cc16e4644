//! Tests of lasting streams.
