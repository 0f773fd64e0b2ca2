import GrepvineDistCore
package import GrepvineReports
import GrepvineTransport

extension Setting {
    package static let grepOptionFlags = grepOptions.map(\.setting)

    /// Each grep option that the command line has, with its flag.
    static let grepOptions: [(option: GrepOption, setting: Setting)] = GrepOption.table.compactMap {
        option in option.flag.map { (option, flag(of: option, $0)) }
    }

    package static func grep(_ option: GrepOption) -> Setting {
        guard let entry = grepOptions.first(where: { $0.option === option }) else {
            preconditionFailure("the grep option \(option.name) has no flag")
        }
        return entry.setting
    }

    private static func flag(of option: GrepOption, _ spelling: GrepOption.Spelling) -> Setting {
        let kind: SettingKind =
            switch option.kind {
            case .flag: .toggle
            case .number(let range, _) where spelling.isSize: .bytes(range)
            case .number(let range, _):
                .integer(range.lowerBound...(spelling.max ?? range.upperBound))
            case .bytes: .raw("KEYPREFIX")
            case .keyVersion: .raw("KEY=VERSION")
            case .text(.any(let placeholder), _, _): .text(placeholder)
            case .text(.choice(let words), _, _): .choice(words)
            case .text(.time, _, _): .text("TIME")
            }
        return Setting(
            flag: spelling.name, short: spelling.short,
            option.isRepeatable ? .repeated(kind) : kind,
            option.role == .output ? .output : .matching, for: ["grep"],
            isRipgrepFlag: spelling.lastWins,
            option.help(for: spelling) + (option.isRepeatable ? " May be repeated." : ""))
    }
}

extension GrepRequestBuilder {
    /// Applies the grep options on a command line. The pattern stays empty.
    init(_ values: ResolvedSettings) throws(CommandError) {
        self.init()
        for (option, setting) in Setting.grepOptions where values.isGiven(setting) {
            for part in values.input(of: setting).parts {
                do throws(GrepOptionError) {
                    let input = SettingInput(parts: [part], kind: setting.kind)
                    try set(option, Self.value(of: option, input), max: option.flag?.max)
                } catch {
                    let reason = error.expected.map { "invalid value `\(part)`; expected \($0)" }
                    throw CommandError("--\(setting.flag): \(reason ?? error.message)")
                }
            }
        }
        query.keyPrefix = try GrepvineKey.checkedPrefix(
            DatabaseKeyPrefix.prefix(query.database ?? 0) + query.keyPrefix)
    }

    /// Converts the forms that only the command line has: sizes with a suffix, and local times.
    private static func value(of option: GrepOption, _ input: SettingInput) throws(GrepOptionError)
        -> [UInt8]?
    {
        switch option.kind {
        case .flag: return nil
        case .number: return Array(String(input.value() as Int).utf8)
        case .text(.time, _, _):
            let text: String = input.value()
            if let time = GrepvineTime(local: text, now: SystemClock.wall()) {
                return Array(time.rfc3339.utf8)
            }
            let isAge = (DurationFormat.parse(text) ?? .zero) >= .milliseconds(1)
            if isAge || GrepvineTime(rfc3339: text) != nil { return Array(text.utf8) }
            throw GrepOptionError(
                "invalid value `\(text)`; expected a duration such as 15m, or a time such as 09:00,"
                    + " 2026-12-29, '2026-12-29 09:00' or 2026-12-29T09:00:00Z")
        case .bytes, .text, .keyVersion: return (input.value() as RawArgument).bytes
        }
    }
}
