//! Tests of the whole core. They are one program, because each further one takes seconds to build.

mod batches;
mod by_hand;
mod corpus;
mod hostile;
mod laws;
mod loading;
mod meter;
mod own_address;
mod revocations;
mod steady_state;
mod steps;
