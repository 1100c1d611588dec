//! The labels, columns and form fields of each kind of entry. A kind without fields is edited as TOML.

#[derive(Debug, Clone, Copy)]
pub(super) struct Kind<'a> {
    pub(super) name: &'a str,
    pub(super) title: &'a str,
    pub(super) noun: &'a str,
    pub(super) about: &'static str,
    pub(super) layout: Layout,
    pub(super) fields: &'static [Field],
    /// The placeholder of the TOML editor.
    pub(super) example: &'static str,
}

/// The columns of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    Users,
    Rules,
    Settings,
    Toml,
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) key: &'static str,
    pub(super) label: &'static str,
    pub(super) input: Input,
    pub(super) hint: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Input {
    /// Required, and fixed once the entry exists.
    Name,
    Text,
    Password,
    /// One item on each line, or several with commas between them.
    List,
    Flag,
    /// One of these values, or unset.
    Choice(&'static [&'static str]),
}

const fn field(key: &'static str, label: &'static str, input: Input, hint: &'static str) -> Field {
    Field {
        key,
        label,
        input,
        hint,
    }
}

const NAME: Field = field("name", "Name", Input::Name, "");
const GROUPS: Field = field("groups", "Groups", Input::List, "");

#[rustfmt::skip]
const USER: &[Field] = &[
    NAME,
    field("password", "Password", Input::Password, "Only its hash is stored. If this is empty, an existing user keeps the password."),
    GROUPS,
];

#[rustfmt::skip]
const RULE: &[Field] = &[
    field("queue", "Queues", Input::Text, "A name or a wildcard, such as orders.>"),
    field("topic", "Topics", Input::Text, "A name or a wildcard, such as prices.*"),
    field("temporary", "Temporary destinations", Input::Flag, ""),
    field("other_users", "Subscriptions and transactions of other users", Input::Flag, ""),
    field("read", "Read", Input::List, "Groups that may consume and browse; * is every user."),
    field("write", "Write", Input::List, "Groups that may send."),
    field("admin", "Admin", Input::List, "Groups that may create and delete."),
];

#[rustfmt::skip]
const SETTINGS: &[Field] = &[
    field("admin_groups", "Admin role", Input::List, "Groups that may do everything on the admin port."),
    field("operator_groups", "Operator role", Input::List, "Groups that may read, send, move and delete messages."),
    field("team_groups", "Team role", Input::List, "Groups that are operators of the destinations on which permission rules give them admin."),
    field("monitor_groups", "Monitor role", Input::List, "Groups that may view the broker, without message bodies."),
    field("disabled_users", "Disabled users", Input::List, "Names that cannot log in, from any source."),
    field("user_roles", "Roles for messaging users", Input::Choice(&["true", "false"]), "If false, only console users have roles. The default is true."),
    field("require_login", "Require login", Input::Choice(&["true", "false"]), "By default, clients must log in once there is a user."),
    field("identity_sources", "Identity sources", Input::List, "Further sources of users: ldap, token or certificate."),
    field("anonymous_access", "Anonymous access", Input::Choice(&["true", "false"]), "Accept clients without credentials."),
    field("anonymous_user", "Anonymous user", Input::Text, "The user name of such clients."),
    field("anonymous_group", "Anonymous group", Input::Text, "The group of such clients."),
    field("anonymous_fallback", "Anonymous fallback", Input::Choice(&["never", "no_password", "always"]), "When a failed login becomes anonymous."),
];

impl<'a> Kind<'a> {
    pub(super) fn named(name: &'a str) -> Self {
        let kind = |title, noun, layout, fields, about| Self {
            name,
            title,
            noun,
            about,
            layout,
            fields,
            example: "",
        };
        match name {
            "user" => {
                let about = "A user's groups decide which rules and which role apply.";
                kind("Users", "user", Layout::Users, USER, about)
            }
            "console_user" => {
                let about = "Console users can log in only on the admin port.";
                kind("Console users", "console user", Layout::Users, USER, about)
            }
            "certificate_user" => {
                let about = "The groups of users who log in with a client certificate.";
                kind(
                    "Certificate users",
                    "certificate user",
                    Layout::Users,
                    &[NAME, GROUPS],
                    about,
                )
            }
            "permission" => {
                let about = "Without rules, everything is allowed. With rules, only what one of them grants.";
                kind("Permissions", "rule", Layout::Rules, RULE, about)
            }
            "policy" => {
                let about = "Of the policies that match a destination, the last one that sets a value applies.";
                Self {
                    example: "queue = \"orders.>\"\nqueue_bytes_max = \"1GiB\"",
                    ..kind("Policies", "policy", Layout::Toml, &[], about)
                }
            }
            "quota" => {
                let about = "A quota limits the connections, consumers, destinations and rates of a user or group.";
                Self {
                    example: "group = \"shop\"\nconnections_max = 100",
                    ..kind("Quotas", "quota", Layout::Toml, &[], about)
                }
            }
            "settings" => {
                let about = "The roles on the admin port, and who may connect.";
                kind("Settings", "settings", Layout::Settings, SETTINGS, about)
            }
            _ => kind(name, name, Layout::Toml, &[], ""),
        }
    }
}
