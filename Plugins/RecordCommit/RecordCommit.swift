import Foundation
import PackagePlugin

/// Build plugin that runs `record-commit.sh` in every build (docs/internals/releasing.md).
@main
struct RecordCommit: BuildToolPlugin {
    func createBuildCommands(context: PluginContext, target: any Target) throws -> [Command] {
        let package = context.package.directoryURL
        let script = package.appending(path: "Scripts/record-commit.sh")
        let output = context.pluginWorkDirectoryURL.appending(path: "Recorded.swift")
        // The script touches this input, which makes the next build run it again. SwiftPM would
        // skip a prebuild command while its build plan is cached.
        let trigger = context.pluginWorkDirectoryURL.appending(path: "trigger")
        try Data().write(to: trigger)
        return [
            .buildCommand(
                displayName: "Recording the commit", executable: URL(filePath: "/bin/sh"),
                arguments: [script, package, output, trigger].map(\.path), inputFiles: [trigger],
                outputFiles: [output])
        ]
    }
}
