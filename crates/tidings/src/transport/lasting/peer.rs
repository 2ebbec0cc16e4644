//! Who is at the other end of a lasting stream.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tidings_proto::trust::certificate::{NodeCertificate, Role};

/// It is cheap to clone. The stream is closed when its certificate ceases to count.
#[derive(Clone, Debug, Default)]
pub(crate) struct StreamPeer {
    /// Whether this node requires signatures now. `None` if they are off.
    pub(super) requires: Option<Arc<AtomicBool>>,
    /// The valid certificate that the peer has proven.
    pub(super) certificate: Option<Arc<NodeCertificate>>,
}

impl StreamPeer {
    /// Whether the peer may act in this role. Any peer may, unless this node requires signatures.
    #[cfg_attr(not(feature = "consensus"), allow(dead_code))]
    pub(crate) fn has(&self, role: Role) -> bool {
        !self.is_required() || self.certificate.as_ref().is_some_and(|it| it.has(role))
    }

    /// Whether the peer may speak under this name. Any peer may, unless this node requires
    /// signatures.
    pub(crate) fn is(&self, name: &str) -> bool {
        !self.is_required() || self.name() == Some(name)
    }

    /// The name that the peer has proven.
    pub(crate) fn name(&self) -> Option<&str> {
        self.certificate.as_deref().map(NodeCertificate::name)
    }

    fn is_required(&self) -> bool {
        self.requires.as_ref().is_some_and(|requires| requires.load(Ordering::Relaxed))
    }
}
