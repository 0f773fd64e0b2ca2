// swift-tools-version: 6.2
import PackageDescription

/// Warnings are errors only in the Makefile's builds, so that a newer compiler's warning does not
/// break a package that depends on this one.
let warnings: [SwiftSetting] =
    Context.environment["WARNINGS_AS_ERRORS"] == nil ? [] : [.treatAllWarnings(as: .error)]

/// Every Swift target: imports are explicit.
let common: [SwiftSetting] =
    warnings + [
        .enableUpcomingFeature("ExistentialAny"),
        .enableUpcomingFeature("MemberImportVisibility"),
        .enableUpcomingFeature("InternalImportsByDefault"),
        .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    ]

/// Targets that touch no C: the compiler also marks every unsafe construct.
let safe: [SwiftSetting] = common + [.strictMemorySafety()]

/// Lets the compiler inline small functions across modules and files. It does so for `package`
/// functions only when testing is enabled. docs/internals/releasing.md has the reason for each
/// unsafe flag.
let inlining: [SwiftSetting] = {
    var flags = ["-enable-testing"]
    // Another version of the compiler may not have these.
    #if compiler(>=6.3) && compiler(<6.4)
        flags += ["-Xllvm", "-cmo-function-size-limit=50"]
        flags += ["-Xfrontend", "-enable-single-module-llvm-emission"]
    #endif
    return [.unsafeFlags(flags, .when(configuration: .release))]
}()

/// Debug builds, and the optimised build of the tests, have the simulator's planted bugs and Swift's
/// run-time checks of exclusive access to memory.
let isTestBuild = Context.environment["TEST_BUILD"] == "1"
let plantedBugs = SwiftSetting.define(
    "PLANTED_BUGS", isTestBuild ? nil : .when(configuration: .debug))
let uncheckedAccess: [SwiftSetting] =
    isTestBuild
    ? [] : [.unsafeFlags(["-enforce-exclusivity=unchecked"], .when(configuration: .release))]

/// A dependent of `Grepvine` compiles no target with unsafe flags, unless it asks for them.
let clientFlags =
    Context.environment["INLINE_GREPVINE_CLIENT"] == nil ? [] : inlining + uncheckedAccess
let requestFlags = inlining + uncheckedAccess

func library(
    _ name: String, safe isSafe: Bool = false, _ dependencies: [Target.Dependency] = [],
    with settings: [SwiftSetting] = []
) -> Target {
    .target(
        name: "Grepvine\(name)", dependencies: dependencies, path: "Sources/\(name)",
        swiftSettings: (isSafe ? safe : common) + settings)
}

func tests(_ name: String, _ dependencies: [Target.Dependency], exclude: [String] = []) -> Target {
    .testTarget(
        name: "\(name)Tests", dependencies: dependencies + ["TestSupport"],
        path: "Tests/\(name)Tests", exclude: exclude, swiftSettings: common)
}

/// What all that belongs to a node stands on.
let below: [Target.Dependency] = [
    "GrepvineDistCore", "GrepvineDataTypes", "GrepvineGossip", "GrepvineSearch", "GrepvineStorage",
    "GrepvineTransport", "GrepvineJSON", "GrepvineDocuments",
]
/// The layers under `Node` (docs/design/node.md). The two feature modules compile in parallel.
let nodeCore = below + ["GrepvineScan", "GrepvineNodeCore"]
let features = nodeCore + ["GrepvineQueries", "GrepvineServices"]
let engine = features + ["GrepvineEngine", "GrepvineReports"]
let frontends = engine + ["GrepvineFrontends", "GrepvineHTTP"]
/// The modules that make up a node. `GrepvineServer` and the simulator both drive them.
let nodeModules = frontends + ["GrepvineSessions"]

/// The pkg-config name of msgpack-c, which locates Homebrew's copy. On Linux the name depends on
/// the version, so the default search paths are used and the header selects the library to link.
#if os(macOS)
    let msgpackPackage: String? = "msgpack-c"
#else
    let msgpackPackage: String? = nil
#endif

let package = Package(
    name: "grepvine",
    // Only `Grepvine` is meant for macOS. Its modules must not use `Array.span` (macOS 26).
    platforms: [.macOS(.v15)],
    products: [
        .library(name: "Grepvine", targets: ["Grepvine"]),
        .library(name: "GrepvineNode", targets: ["GrepvineServer"]),
        .library(name: "GrepvineScripting", targets: ["GrepvineScripting"]),
        .library(name: "GrepvineTesting", targets: ["GrepvineTesting"]),
        .executable(name: "grepvine", targets: ["GrepvineCLI"]),
    ],
    targets: [
        // Pure: values in, values out.
        library("DistCore", safe: true, with: clientFlags),
        library("JSON", ["GrepvineDistCore"], with: requestFlags),
        library(
            "Documents", safe: true, ["GrepvineDistCore", "GrepvineJSON", "CVectors"],
            with: requestFlags),
        library(
            "DataTypes", safe: true,
            ["GrepvineDistCore", "GrepvineJSON", "GrepvineDocuments", "CLines"],
            with: requestFlags),
        library("Gossip", safe: true, ["GrepvineDistCore"]),
        library("Compression", ["CCompression", "CZlib"]),
        library(
            "Search", safe: true,
            ["GrepvineDistCore", "GrepvineDocuments", "GrepvineCompression", "CVectors", "CTeddy"],
            with: uncheckedAccess),
        // Edges: memory and sockets.
        library(
            "Storage", ["GrepvineDistCore", "GrepvineCompression", "CPOSIX", "CLinux"],
            with: requestFlags),
        library(
            "Transport",
            ["GrepvineDistCore", "CPOSIX", "CMsgpack", "CZlib", "COpenSSL"],
            with: clientFlags),
        // Whole.
        .target(
            name: "Grepvine", dependencies: ["GrepvineDistCore", "GrepvineTransport"],
            path: "Sources/Client", swiftSettings: safe + clientFlags),
        library(
            "Scan",
            [
                "GrepvineDistCore", "GrepvineDataTypes", "GrepvineSearch", "GrepvineStorage",
                "CVectors",
            ]),
        library(
            "Reports",
            [
                "GrepvineDistCore", "GrepvineDataTypes", "GrepvineJSON", "GrepvineSearch",
                "GrepvineTransport",
            ]),
        library(
            "Tools",
            [
                "GrepvineDistCore", "GrepvineDataTypes", "GrepvineGossip", "GrepvineSearch",
                "GrepvineTransport", "GrepvineJSON", "GrepvineDocuments", "GrepvineReports",
                "Grepvine", "GrepvineCompression", "CPOSIX", "CLinux", "CZlib",
            ]),
        library("NodeCore", below + ["GrepvineScan"], with: requestFlags + [plantedBugs]),
        library("Queries", nodeCore, with: requestFlags),
        library("Services", nodeCore, with: requestFlags),
        library("Engine", features, with: requestFlags),
        library("Frontends", engine, with: requestFlags),
        library("HTTP", engine + ["GrepvineCompression"]),
        library("Sessions", frontends, with: requestFlags),
        library("Scripting", nodeCore + ["CLua"], with: uncheckedAccess),
        library(
            "Server", nodeModules + ["Grepvine", "CPOSIX", "CLinux", "COpenSSL"],
            with: uncheckedAccess),
        library("Testing", nodeModules + ["Grepvine", "GrepvineServer"]),
        // The commit that `grepvine version` prints (docs/internals/releasing.md).
        .target(
            name: "GrepvineCommit", path: "Sources/Commit",
            swiftSettings: common + [.unsafeFlags(["-disable-cmo"])], plugins: ["RecordCommit"]),
        .plugin(name: "RecordCommit", capability: .buildTool()),
        // Mains.
        // On macOS, a module `grepvine` would have the same file names as `Grepvine`.
        .executableTarget(
            name: "GrepvineCLI",
            dependencies: nodeModules
                + [
                    "GrepvineCommit", "Grepvine", "GrepvineScripting", "GrepvineServer",
                    "GrepvineTools", "CLinux", "CCurl", "CWebConsole", "CZlib",
                ],
            path: "Sources/grepvine", swiftSettings: common),
        .executableTarget(
            name: "grepvine-bench-library", dependencies: ["Grepvine", "GrepvineTesting"],
            path: "bench/library", swiftSettings: common),
        // The example is a package of its own. This target keeps it compiling.
        .executableTarget(
            name: "CatalogExample", dependencies: ["Grepvine", "GrepvineServer"],
            path: "Examples/Catalog/Sources/Catalog", swiftSettings: common),
        // C.
        .target(name: "CPOSIX", dependencies: ["COpenSSL"], path: "Sources/C/CPOSIX"),
        .target(name: "CLinux", dependencies: ["CPOSIX"], path: "Sources/C/CLinux"),
        .systemLibrary(
            name: "CZlib", path: "Sources/C/CZlib", pkgConfig: "zlib",
            providers: [.apt(["zlib1g-dev"]), .brew(["zlib"])]),
        .systemLibrary(
            name: "COpenSSL", path: "Sources/C/COpenSSL", pkgConfig: "openssl",
            providers: [.apt(["libssl-dev"]), .brew(["openssl@3"])]),
        // Without pkg-config, because SwiftPM warns about a missing .pc file even in a dependent
        // that does not use the target.
        .target(
            name: "CLua", path: "Sources/C/CLua",
            linkerSettings: [.linkedLibrary("lua5.1"), .linkedLibrary("lua5.1-cjson")]),
        .target(name: "CTeddy", path: "Sources/C/CTeddy", cSettings: [.unsafeFlags(["-O2"])]),
        .target(name: "CLines", path: "Sources/C/CLines", cSettings: [.unsafeFlags(["-O2"])]),
        .systemLibrary(name: "CVectors", path: "Sources/C/CVectors"),
        .systemLibrary(name: "CCompression", path: "Sources/C/CCompression"),
        // Needs only libcurl's headers: the library is loaded at run time (docs/design/node.md).
        .target(name: "CCurl", path: "Sources/C/CCurl"),
        // The C file embeds the folder (docs/design/front-ends.md).
        .target(name: "CWebConsole", path: "Sources/WebConsole", exclude: ["ui"]),
        .systemLibrary(
            name: "CMsgpackLibrary", path: "Sources/C/CMsgpackLibrary", pkgConfig: msgpackPackage,
            providers: [.brew(["msgpack"])]),
        .target(name: "CMsgpack", dependencies: ["CMsgpackLibrary"], path: "Sources/C/CMsgpack"),
        // The simulator, which belongs to the tests.
        .target(
            name: "GrepvineSimulation", dependencies: nodeModules, path: "Tests/Simulation",
            swiftSettings: common),
        .executableTarget(
            name: "grepvine-sim", dependencies: nodeModules + ["GrepvineSimulation"],
            path: "Tests/grepvine-sim", swiftSettings: common),
        // Tests mirror Sources.
        tests(
            "DistCore", ["GrepvineDistCore", "GrepvineJSON", "GrepvineDocuments"],
            exclude: ["Documents/serialized-values.txt"]),
        tests("DataTypes", ["GrepvineDataTypes", "GrepvineDistCore", "GrepvineSearch"]),
        tests("Gossip", ["GrepvineGossip", "GrepvineDistCore"]),
        tests("Search", ["GrepvineSearch", "GrepvineDistCore", "GrepvineDocuments"]),
        tests("Storage", ["GrepvineStorage", "GrepvineDistCore", "CPOSIX", "CLinux"]),
        tests(
            "Transport", nodeModules + ["NodeTestSupport", "GrepvineServer", "CMsgpack", "CZlib"]),
        // Shared fixtures. Only a test target may use `@testable import` in every kind of build.
        .testTarget(
            name: "NodeTestSupport", dependencies: nodeModules + ["GrepvineScripting"],
            path: "Tests/NodeTestSupport", swiftSettings: common),
        tests("Scan", nodeModules + ["NodeTestSupport", "CCompression", "CZlib"]),
        tests("Engine", nodeModules + ["NodeTestSupport", "GrepvineSimulation"]),
        tests("Frontends", nodeModules + ["NodeTestSupport", "GrepvineSimulation"]),
        tests("Scripting", nodeModules + ["NodeTestSupport", "GrepvineScripting"]),
        tests("Server", nodeModules + ["NodeTestSupport", "GrepvineServer", "Grepvine"]),
        tests(
            "Client",
            [
                "Grepvine", "GrepvineDistCore", "GrepvineTransport", "GrepvineServer",
                "GrepvineTesting",
            ]),
        tests(
            "Simulation",
            nodeModules + ["grepvine-sim", "GrepvineSimulation"],
            exclude: ["seeds.txt", "Schedules"]),
        tests(
            "Cluster",
            [
                "Grepvine", "GrepvineDistCore", "GrepvineTransport", "GrepvineServer",
                "GrepvineReports",
            ]),
        .testTarget(
            name: "TestSupport", dependencies: ["GrepvineDistCore", "GrepvineTransport"],
            swiftSettings: common),
        tests("Repository", []),
        tests(
            "Reference",
            nodeModules + [
                "NodeTestSupport", "Grepvine", "GrepvineCLI", "GrepvineScripting", "GrepvineTools",
            ]),
        tests(
            "CommandLine",
            nodeModules + ["GrepvineCLI", "GrepvineTools", "GrepvineServer", "Grepvine"]),
    ],
    swiftLanguageModes: [.v6]
)

// `make fuzz` builds a libFuzzer executable in place of the tests, because libFuzzer needs
// instrumented modules (docs/internals/testing.md).
if Context.environment["GREPVINE_FUZZER"] != nil {
    let modules = nodeModules + ["GrepvineScripting"]
    package.targets.removeAll(where: \.isTest)
    package.targets += [
        .target(
            name: "NodeTestSupport", dependencies: modules, path: "Tests/NodeTestSupport",
            swiftSettings: common),
        .target(
            name: "Fuzz", dependencies: modules + ["NodeTestSupport", "CPOSIX"],
            path: "Tests/Fuzz", swiftSettings: common),
        .executableTarget(name: "grepvine-fuzz", dependencies: ["Fuzz"], path: "Tests/FuzzDriver"),
    ]
}
