//! The fields that a filter can use, and their types.

/// The type of the elements that an endpoint lists.
#[derive(Clone, Copy, Debug)]
pub enum Element {
    Node,
    Service,
    Check,
    /// A service with its node, in one flat object.
    CatalogEntry,
    /// A service with its node and checks.
    HealthEntry,
    Member,
    Event,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Type {
    Text,
    Number,
    Switch,
    List,
    Map,
    /// A part of an object that is kept as it was registered.
    Any,
}

/// What the absence of a field in an answer means.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Absence {
    /// It has the zero value of its type, which Consul omits.
    Zero,
    /// The same, unless the list that it is in is missing too. Then no test holds.
    ZeroInList,
    /// It has no value, as its name is not in a map.
    Nothing,
}

// A field is text unless a colon and a type follow. `*` is any name, and `**` any path.
const NODE: &str = "ID Node Address Datacenter TaggedAddresses:map TaggedAddresses.* Meta:map \
    Meta.* PeerName Partition CreateIndex:number ModifyIndex:number";
/// `catalog/service` has these with `Service` in front.
const SERVICE: &str = "ID Kind Tags:list Address Port:number SocketPath Meta:map Meta.* \
    TaggedAddresses:map TaggedAddresses.*:map TaggedAddresses.*.Address \
    TaggedAddresses.*.Port:number Weights.Passing:number Weights.Warning:number \
    EnableTagOverride:switch Connect:map Connect.Native:switch Connect.**:any Locality:map \
    Locality.Region Locality.Zone Proxy:map Ports:list Ports.Name Ports.Port:number \
    Ports.Default:switch";
const PROXY: &str = "DestinationServiceName DestinationServiceID LocalServiceAddress \
    LocalServicePort:number LocalServiceSocketPath Mode MeshGateway.Mode \
    TransparentProxy.OutboundListenerPort:number TransparentProxy.DialedDirectly:switch \
    Expose.Checks:switch Expose.Paths:list Expose.Paths.Path Expose.Paths.Protocol \
    Expose.Paths.ListenerPort:number Expose.Paths.LocalPathPort:number \
    Expose.Paths.ParsedFromCheck:switch Upstreams:list Upstreams.DestinationType \
    Upstreams.DestinationName Upstreams.DestinationNamespace Upstreams.DestinationPeer \
    Upstreams.Datacenter Upstreams.LocalBindAddress Upstreams.LocalBindPort:number \
    Upstreams.MeshGateway.Mode **:any";
const SERVICE_ALONE: &str =
    "Service PeerName ServiceConnect.**:any CreateIndex:number ModifyIndex:number";
const CHECK: &str = "Node CheckID Name Status Notes Output ServiceID ServiceName ServiceTags:list \
    Type Interval Timeout ExposedPort:number Definition:map Definition.**:any PeerName \
    CreateIndex:number ModifyIndex:number";
const CATALOG_ENTRY: &str = "ID Node Address Datacenter TaggedAddresses:map TaggedAddresses.* \
    NodeMeta:map NodeMeta.* ServiceName PeerName CreateIndex:number ModifyIndex:number";
const MEMBER: &str = "Name Addr Port:number Tags:map Tags.* Status:number ProtocolMin:number \
    ProtocolMax:number ProtocolCur:number DelegateMin:number DelegateMax:number DelegateCur:number";
const EVENT: &str = "ID Name NodeFilter ServiceFilter TagFilter Version:number LTime:number";

impl Element {
    /// Finds a field. The error lists the known ones, the closest first.
    pub(super) fn field(self, path: &[String]) -> Result<(Type, Absence), String> {
        let known = self.fields();
        if let Some((name, kind)) = known.iter().find(|(name, _)| fits(name, path)) {
            let holds_it = |(list, kind): &(String, Type)| {
                *kind == Type::List && name.strip_prefix(list).is_some_and(|it| it.starts_with('.'))
            };
            let absence = match name.contains('*') {
                true => Absence::Nothing,
                false if known.iter().any(holds_it) => Absence::ZeroInList,
                false => Absence::Zero,
            };
            return Ok((*kind, absence));
        }
        let (wrong, parent) = (path.join("."), format!("{}.", path[0]));
        let mut names: Vec<&str> = known.iter().map(|(name, _)| name.as_str()).collect();
        if names.iter().any(|name| name.starts_with(&parent)) {
            names.retain(|name| name.starts_with(&parent));
        }
        names.sort_by_cached_key(|name| strsim::damerau_levenshtein(name, &wrong));
        names.truncate(SUGGESTED_MAX);
        Err(format!("a known field instead of {wrong:?}: {}", names.join(", ")))
    }

    fn fields(self) -> Vec<(String, Type)> {
        let tables: &[(&str, &str)] = match self {
            Element::Node => &[("", NODE)],
            Element::Service => &[("", SERVICE), ("", SERVICE_ALONE), ("Proxy.", PROXY)],
            Element::Check => &[("", CHECK)],
            Element::Member => &[("", MEMBER)],
            Element::Event => &[("", EVENT)],
            Element::CatalogEntry => {
                &[("", CATALOG_ENTRY), ("Service", SERVICE), ("ServiceProxy.", PROXY)]
            }
            Element::HealthEntry => &[
                ("Node.", NODE),
                ("Service.", SERVICE),
                ("Service.", SERVICE_ALONE),
                ("Service.Proxy.", PROXY),
                ("", "Checks:list"),
                ("Checks.", CHECK),
            ],
        };
        let field = |parent: &str, field: &str| {
            let (name, kind) = field.split_once(':').unwrap_or((field, "text"));
            let kind = match kind {
                "text" => Type::Text,
                "number" => Type::Number,
                "switch" => Type::Switch,
                "list" => Type::List,
                "map" => Type::Map,
                _ => Type::Any,
            };
            (format!("{parent}{name}"), kind)
        };
        let each = tables.iter().map(|(parent, all)| all.split(' ').map(|it| field(parent, it)));
        each.flatten().collect()
    }
}

fn fits(pattern: &str, path: &[String]) -> bool {
    let mut path = path.iter();
    for name in pattern.split('.') {
        match (name, path.next()) {
            ("**", _) => return true,
            (name, Some(own)) if name == "*" || name == own => {}
            _ => return false,
        }
    }
    path.next().is_none()
}

/// Known fields that an error names.
const SUGGESTED_MAX: usize = 20;
