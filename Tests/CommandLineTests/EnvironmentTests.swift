import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Environment variables")
struct EnvironmentTests {
    @Test(
        "Kubernetes service variables that begin with GREPVINE are ignored",
        arguments: ["config show", "serve --help", "grep --help", "get --help"])
    func kubernetes(_ command: String) async {
        var variables: [String: String] = [:]
        for (service, port) in [("GREPVINE", 7946), ("GREPVINE_RESP", 7379), ("GREPVINE_X", 1)] {
            variables["\(service)_SERVICE_HOST"] = "10.96.12.7"
            variables["\(service)_SERVICE_PORT"] = "\(port)"
            variables["\(service)_SERVICE_PORT_RPC"] = "\(port)"
            for name in ["TCP", "UDP", "SCTP"] {
                let url = "\(name.lowercased())://10.96.12.7:\(port)"
                variables["\(service)_PORT"] = url
                variables["\(service)_PORT_\(port)_\(name)"] = url
                variables["\(service)_PORT_\(port)_\(name)_PROTO"] = name.lowercased()
                variables["\(service)_PORT_\(port)_\(name)_PORT"] = "\(port)"
                variables["\(service)_PORT_\(port)_\(name)_ADDR"] = "10.96.12.7"
            }
        }
        variables["GREPVINE_HTTP_PORT"] = "9000"
        let run = await ToolRun(
            command.split(separator: " ").map(String.init), variables: variables)
        #expect(run.code == .success)
        #expect(run.errors == "")
        guard command == "config show" else { return }
        #expect(run.output.contains("environment GREPVINE_HTTP_PORT"))
        #expect(!run.output.contains("environment GREPVINE_PORT"))
        #expect(!run.output.contains("environment GREPVINE_RESP_PORT"))
    }

    @Test("an empty variable is treated as unset")
    func empty() async {
        var variables = ["GREPVINE_VERSION": "1.2"]
        for name in Setting.all.compactMap(\.environmentName) { variables[name] = "" }
        let run = await ToolRun(["config", "show"], variables: variables)
        #expect(run.code == .success && run.errors == "")
        #expect(!run.output.contains("environment GREPVINE_"))
    }

    @Test("no setting's variable is mistaken for a Kubernetes service variable")
    func ownNames() {
        for name in Setting.all.compactMap(\.environmentName) {
            #expect(!EnvironmentSource.isKubernetesServiceVariable(name, "7946"), "\(name)")
        }
    }
}
