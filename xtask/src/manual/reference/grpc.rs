//! The services, messages and enums of the gRPC API, with their comments from the `.proto` files.

use protox::prost_reflect::{DescriptorPool, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};

use super::{link, prose, table};

/// Renders a pool that was compiled with source information.
pub fn render(pool: &DescriptorPool) -> String {
    let services = pool.services().map(|service| {
        let file = service.parent_file();
        let rows = service.methods().map(|method| {
            let request = argument(&method.input(), method.is_client_streaming());
            let response = argument(&method.output(), method.is_server_streaming());
            [format!("`{}`", method.name()), format!("{request} → {response}"), comment(&file, method.path())]
        });
        item_heading(service.full_name(), &file, service.path())
            + &table(["method", "request → response", "description"], rows)
    });
    let messages = pool.all_messages().map(|message| {
        let rows = message.fields().map(|field| field_row(&field));
        item_heading(message.full_name(), &message.parent_file(), message.path())
            + &table(["field", "number", "type", "description"], rows)
    });
    let enums = pool.all_enums().map(|enumeration| {
        let file = enumeration.parent_file();
        let values = enumeration.values();
        let rows = values
            .map(|value| [format!("`{}`", value.name()), value.number().to_string(), comment(&file, value.path())]);
        item_heading(enumeration.full_name(), &file, enumeration.path())
            + &table(["value", "number", "description"], rows)
    });
    [chapter("Services", services), chapter("Messages", messages), chapter("Enums", enums)].concat()
}

fn chapter(title: &str, items: impl Iterator<Item = String>) -> String {
    let mut items: Vec<_> = items.collect();
    items.sort();
    format!("## {title}\n\n{}", items.concat())
}

fn item_heading(full_name: &str, file: &FileDescriptor, path: &[i32]) -> String {
    let description = prose(&format!("{} Defined in `{}`.", comment(file, path), file.name()));
    format!("### {}\n\n{description}\n\n", short_name(full_name))
}

fn argument(message: &MessageDescriptor, is_stream: bool) -> String {
    format!("{}{}", if is_stream { "stream " } else { "" }, link(short_name(message.full_name())))
}

fn field_row(field: &FieldDescriptor) -> [String; 4] {
    let name = match field.kind() {
        Kind::Message(message) => link(short_name(message.full_name())),
        Kind::Enum(enumeration) => link(short_name(enumeration.full_name())),
        scalar => format!("{scalar:?}"),
    };
    let kind = if field.is_list() || field.is_map() {
        format!("repeated {name}")
    } else if field.field_descriptor_proto().proto3_optional() {
        format!("optional {name}")
    } else if let Some(oneof) = field.containing_oneof() {
        format!("{name}, in oneof `{}`", oneof.name())
    } else {
        name
    };
    [format!("`{}`", field.name()), field.number().to_string(), kind, comment(&field.parent_file(), field.path())]
}

fn short_name(full_name: &str) -> &str {
    full_name.trim_start_matches("tally.v1.")
}

fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let mut locations = file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
    let location = locations.find(|location| location.path == path);
    location.map(|location| [location.leading_comments(), location.trailing_comments()].concat()).unwrap_or_default()
}
