// swift-tools-version: 6.2
import PackageDescription

/// Every Swift target: warnings are errors and imports are explicit.
let common: [SwiftSetting] = [
    .treatAllWarnings(as: .error),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
]

/// Targets that touch no C: the compiler also marks every unsafe construct.
let safe: [SwiftSetting] = common + [.strictMemorySafety()]

/// Lets the compiler inline small functions across modules and files (docs/decisions/0054). It does
/// so for `package` functions only when testing is enabled.
let inlining: SwiftSetting = {
    var flags = ["-enable-testing"]
    // Another version of the compiler may not have these.
    #if compiler(>=6.3) && compiler(<6.4)
        flags += ["-Xllvm", "-cmo-function-size-limit=50"]
        flags += ["-Xfrontend", "-enable-single-module-llvm-emission"]
    #endif
    return .unsafeFlags(flags, .when(configuration: .release))
}()

/// Unoptimised vector code is so slow that the grep of the demo would pass its deadline.
let alwaysOptimised = SwiftSetting.unsafeFlags(["-O"], .when(configuration: .debug))

func library(
    _ name: String, safe isSafe: Bool = false, _ dependencies: [Target.Dependency] = [],
    with settings: SwiftSetting...
) -> Target {
    .target(
        name: "Grepvine\(name)", dependencies: dependencies, path: "Sources/\(name)",
        swiftSettings: (isSafe ? safe : common) + settings)
}

/// Tests are not optimised in any build: what takes their time is in the libraries, and compiling
/// them would take three times as long.
let unoptimised = common + [.unsafeFlags(["-Onone"])]

func tests(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
    .testTarget(
        name: "\(name)Tests", dependencies: dependencies, path: "Tests/\(name)Tests",
        swiftSettings: unoptimised)
}

/// What all that belongs to a node stands on.
let below: [Target.Dependency] = [
    "GrepvineDistCore", "GrepvineDataTypes", "GrepvineGossip", "GrepvineSearch", "GrepvineStorage",
    "GrepvineTransport",
]
/// The modules that make up a node. `GrepvineServer` and the simulator both drive them.
let nodeModules: [Target.Dependency] = ["GrepvineScan", "GrepvineEngine", "GrepvineFrontends"]

let package = Package(
    name: "grepvine",
    platforms: [.macOS(.v15)],
    products: [
        .library(name: "GrepvineClient", targets: ["GrepvineClient"]),
        .library(name: "GrepvineNode", targets: ["GrepvineServer"]),
        .library(name: "GrepvineScripting", targets: ["GrepvineScripting"]),
        .executable(name: "grepvine", targets: ["grepvine"]),
        .executable(name: "grepvine-sim", targets: ["grepvine-sim"]),
    ],
    targets: [
        // Pure: values in, values out.
        library("DistCore", safe: true, with: inlining),
        library("DataTypes", safe: true, ["GrepvineDistCore"], with: inlining),
        library("Gossip", safe: true, ["GrepvineDistCore"]),
        library("Search", safe: true, ["GrepvineDistCore"], with: alwaysOptimised),
        // Edges: memory and sockets.
        library("Storage", ["GrepvineDistCore", "CLinux"], with: inlining),
        library(
            "Transport", ["GrepvineDistCore", "CLinux", "CMsgpack", "CZlib", "COpenSSL"],
            with: inlining),
        // Whole.
        library("Client", safe: true, ["GrepvineDistCore", "GrepvineTransport"]),
        library(
            "Scan", ["GrepvineDistCore", "GrepvineDataTypes", "GrepvineSearch", "GrepvineStorage"]),
        library("Engine", below + ["GrepvineScan"], with: inlining),
        library("Frontends", below + ["GrepvineScan", "GrepvineEngine"], with: inlining),
        library(
            "Scripting",
            [
                "GrepvineDistCore", "GrepvineDataTypes", "GrepvineTransport", "GrepvineEngine",
                "CLua",
            ]),
        library("Server", below + nodeModules + ["CLinux", "COpenSSL"]),
        library("Simulation", below + nodeModules),
        // Mains.
        .executableTarget(
            name: "grepvine",
            dependencies: below + nodeModules
                + ["GrepvineClient", "GrepvineScripting", "GrepvineServer", "CLinux"],
            path: "Sources/grepvine", swiftSettings: common),
        .executableTarget(
            name: "grepvine-sim", dependencies: ["GrepvineSimulation", "GrepvineEngine"],
            path: "Sources/grepvine-sim", swiftSettings: common),
        // C.
        .target(name: "CLinux", path: "Sources/CLinux"),
        .systemLibrary(
            name: "CZlib", path: "Sources/CZlib", pkgConfig: "zlib",
            providers: [.apt(["zlib1g-dev"]), .brew(["zlib"])]),
        .systemLibrary(
            name: "COpenSSL", path: "Sources/COpenSSL", pkgConfig: "openssl",
            providers: [.apt(["libssl-dev"]), .brew(["openssl@3"])]),
        .systemLibrary(
            name: "CLuaLibrary", path: "Sources/CLuaLibrary", pkgConfig: "lua5.1",
            providers: [.apt(["liblua5.1-0-dev"]), .brew(["lua@5.1"])]),
        .systemLibrary(
            name: "CLuaJSON", path: "Sources/CLuaJSON", pkgConfig: "lua5.1-cjson",
            providers: [.apt(["lua-cjson-dev"])]),
        .target(
            name: "CLua", dependencies: ["CLuaLibrary", "CLuaJSON"], path: "Sources/CLua"),
        // msgpack-c is `msgpack.pc` up to version 5 and `msgpack-c.pc` from 6 on: ask for both,
        // take the one that is there.
        .systemLibrary(
            name: "CMsgpackOld", path: "Sources/CMsgpackOld", pkgConfig: "msgpack",
            providers: [.apt(["libmsgpack-dev"])]),
        .systemLibrary(
            name: "CMsgpackNew", path: "Sources/CMsgpackNew", pkgConfig: "msgpack-c",
            providers: [.brew(["msgpack"])]),
        .target(
            name: "CMsgpack", dependencies: ["CMsgpackOld", "CMsgpackNew"],
            path: "Sources/CMsgpack"),
        // Tests mirror Sources.
        tests("DistCore", ["GrepvineDistCore"]),
        tests("DataTypes", ["GrepvineDataTypes", "GrepvineDistCore"]),
        tests("Gossip", ["GrepvineGossip", "GrepvineDistCore"]),
        tests("Search", ["GrepvineSearch", "GrepvineDistCore"]),
        tests("Storage", ["GrepvineStorage", "GrepvineDistCore", "CLinux"]),
        tests("Transport", ["GrepvineTransport", "GrepvineDistCore", "CMsgpack", "CZlib"]),
        // Shared fixtures. Only a test target may use `@testable import` in every kind of build.
        .testTarget(
            name: "NodeTestSupport", dependencies: below + nodeModules + ["GrepvineScripting"],
            path: "Tests/NodeTestSupport", swiftSettings: unoptimised),
        tests("Scan", below + nodeModules + ["NodeTestSupport"]),
        tests("Engine", below + nodeModules + ["NodeTestSupport"]),
        tests("Frontends", below + nodeModules + ["NodeTestSupport"]),
        tests("Scripting", below + nodeModules + ["NodeTestSupport", "GrepvineScripting"]),
        tests("Server", below + nodeModules + ["NodeTestSupport", "GrepvineServer"]),
        tests(
            "Client", ["GrepvineClient", "GrepvineDistCore", "GrepvineTransport", "GrepvineServer"]),
        tests(
            "Simulation",
            [
                "grepvine-sim", "GrepvineSimulation", "GrepvineDistCore", "GrepvineGossip",
                "GrepvineEngine", "GrepvineStorage", "GrepvineDataTypes",
            ]),
        tests("Cluster", ["GrepvineClient", "GrepvineDistCore", "GrepvineTransport", "CLinux"]),
        tests("Repository", []),
        tests(
            "CommandLine",
            [
                "grepvine", "GrepvineDistCore", "GrepvineGossip", "GrepvineSearch",
                "GrepvineServer", "GrepvineClient", "GrepvineTransport", "GrepvineFrontends",
            ]),
    ],
    swiftLanguageModes: [.v6]
)

// `make fuzz` builds a libFuzzer executable in place of the tests (docs/decisions/0077).
if Context.environment["GREPVINE_FUZZER"] != nil {
    let modules = below + nodeModules + ["GrepvineScripting"]
    package.targets.removeAll(where: \.isTest)
    package.targets += [
        .target(
            name: "NodeTestSupport", dependencies: modules, path: "Tests/NodeTestSupport",
            swiftSettings: common),
        .target(
            name: "Fuzz", dependencies: modules + ["NodeTestSupport", "CLinux"],
            path: "Tests/Fuzz", swiftSettings: common),
        .executableTarget(name: "grepvine-fuzz", dependencies: ["Fuzz"], path: "Tests/FuzzDriver"),
    ]
}
