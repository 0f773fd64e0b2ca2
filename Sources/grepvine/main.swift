import Glibc
import GrepvineTools

// The first files and sockets would otherwise take the numbers of closed standard streams. Each
// substitute is opened in the wrong direction, so that using it fails as before.
for descriptor in STDIN_FILENO...STDERR_FILENO where fcntl(descriptor, F_GETFD) < 0 {
    _ = open("/dev/null", descriptor == STDIN_FILENO ? O_WRONLY : O_RDONLY)
}
// Ignore SIGPIPE, so that a closed pipe is reported as EPIPE instead of killing the process.
signal(SIGPIPE, SIG_IGN)
let code = await CommandLineTool.run(.ofProcess, on: .process())
exit(code.rawValue)
