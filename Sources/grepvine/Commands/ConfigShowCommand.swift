import Grepvine
import GrepvineDistCore
import GrepvineJSON
import GrepvineTools

extension Command {
    static let configShow = Command(
        "config show", summary: "Show each setting of `serve` and the source of its value.",
        details: [
            "Accepts the flags of `serve` and shows the configuration that they would"
                + " produce. With --server, shows the settings of a running node instead."
        ]
    ) { invocation in
        let listed = try await settings(invocation)
        invocation.print(SettingFormatter.table(listed), json: SettingFormatter.json(listed))
        return .success
    }

    private static func settings(_ invocation: Invocation) async throws -> [SettingReport] {
        guard let address = invocation.values[.server].first else {
            let served = Setting.accepted(by: "serve").compactMap(\.key)
            return invocation.values.listed.filter { served.contains($0.name) }
        }
        return try await invocation.cluster.use { try await $0.settings(of: address) }
    }
}

enum SettingFormatter {
    static func table(_ settings: [SettingReport]) -> String {
        let name = settings.map(\.name.count).max() ?? 0
        let value = min(40, settings.map(\.value.count).max() ?? 0)
        return settings.map { setting in
            TextLayout.padded(setting.name, name) + "  " + TextLayout.padded(setting.value, value)
                + "  " + setting.origin + "\n"
        }.joined()
    }

    static func json(_ settings: [SettingReport]) -> String {
        JSONWriter.text(layout: .itemPerLine) { json in
            json.object { json in
                for setting in settings {
                    json.object(setting.name) { $0.members(of: setting, except: ["name"]) }
                }
            }
        } + "\n"
    }
}
