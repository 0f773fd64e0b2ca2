import GrepvineDistCore
import GrepvineReports

extension MCPTool {
    static let write = MCPTool(
        name: "write", title: "Write a document",
        description: "Creates or replaces a document. Pass if_absent or version so as not to"
            + " overwrite the work of another client. To change a part of a document, use edit.",
        isReadOnly: false,
        parameters: [
            .key, MCPParameter("content", isRequired: true, "The whole document."),
            MCPParameter("encoding", .choice(["text", "base64"]), "The encoding of content."),
            MCPParameter(
                "content_type", .choice(["text", "json", "bytes"]),
                "JSON is validated. Default: unchanged with version, and otherwise text, or bytes"
                    + " for Base64."),
            MCPParameter(
                "ttl",
                "The lifetime, such as 90s, 7d or never. Default: unchanged with version, and"
                    + " otherwise the lifetime that the cluster gives the key's prefix."),
            MCPParameter("if_absent", .flag, "Write only if the key does not exist."),
            MCPParameter("version", "Write only if the document still has this version."),
        ], output: .object(["key": .string, "version": .string]),
        makeRun: { arguments throws(GrepvineError) in try MCPWrite(writing: arguments) })

    static let edit = MCPTool(
        name: "edit", title: "Edit a document",
        description: "Replaces exact text in a document. The edit applies to the latest version"
            + " and never overwrites a concurrent change. The content type and the expiry stay.",
        isReadOnly: false,
        parameters: [
            .key,
            MCPParameter(
                "old_text", isRequired: true,
                "The text to replace, with its exact whitespace and without line numbers. It must"
                    + " occur exactly once, unless replace_all is set."),
            MCPParameter("new_text", isRequired: true, "The replacement."),
            MCPParameter("replace_all", .flag, "Replace every occurrence."),
            MCPParameter("version", "Edit only if the document still has this version."),
        ], output: .object(["key": .string, "version": .string, "replacements": .integer]),
        makeRun: { arguments throws(GrepvineError) in try MCPWrite(editing: arguments) })

    static let delete = MCPTool(
        name: "delete", title: "Delete documents",
        description: "Deletes one key, or up to \(MCPPrefixDelete.maxKeys) keys with a prefix."
            + " Pass either key or prefix. For a prefix, call again until the result is complete.",
        isReadOnly: false,
        parameters: [
            MCPParameter("key", "The key to delete."),
            MCPParameter("version", "Delete the key only if it still has this version."),
            MCPParameter(
                "prefix", "Delete the keys that begin with this text. End a folder with /."),
        ] + MCPParameter.grep([.content, .age]), output: .covered(["deleted": .integer]),
        makeRun: { arguments throws(GrepvineError) in
            guard (arguments.text("key") == nil) != (arguments.text("prefix") == nil) else {
                throw .badArgument("exactly one of key and prefix is required")
            }
            if arguments.text("key") != nil { return try MCPKeyDelete(arguments) }
            return try MCPPrefixDelete(arguments)
        })
}
