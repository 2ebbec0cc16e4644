//! Tests of signed state on one node.
