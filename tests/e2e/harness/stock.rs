//! Programs in other languages. Their dependencies are installed once into the build cache, as pinned by their lock
//! files.

pub mod cache;
mod installs;

use cache::environment;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use tempfile::TempDir;

/// The node's descriptor set and its table of error codes, from which the SDKs are built.
pub const CONTRACT: [&str; 3] = ["proto/src/generated/tally.bin", "clients/reasons.json", "clients/card-ranges.json"];

const WHEELS_ONLY: &str = "--only-binary=:all:";

/// For large libraries, of which a test imports a small part. Python compiles that part at its first use.
const NO_COMPILE: &str = "--no-compile";

fn root() -> PathBuf {
    tally_checkout::root()
}

fn example(name: &str) -> PathBuf {
    root().join("clients/examples").join(name)
}

pub fn proto() -> PathBuf {
    root().join("proto").canonicalize().unwrap()
}

/// A Python environment with the client generated from the proto files.
pub fn python() -> PathBuf {
    let mut sources = vec![example("python/requirements.txt"), example("python/setup.sh"), example("errors.proto")];
    sources.extend(files(&root().join("proto/tally/v1")));
    let dir = environment("python", &sources, |dir| run_ok(Command::new(example("python/setup.sh")).arg(dir)));
    dir.join("bin/python")
}

/// `clients/examples/python/sign.py`
pub fn sign_py() -> PathBuf {
    example("python/sign.py")
}

/// A Python with web3.py.
pub fn web3py() -> PathBuf {
    let sources = [example("web3py/requirements.txt"), example("web3py/setup.sh")];
    environment("web3py", &sources, |dir| run_ok(Command::new(example("web3py/setup.sh")).arg(dir))).join("bin/python")
}

/// A Python with the wallet library BDK, and with Solana's library and runtime.
pub fn wallets() -> PathBuf {
    venv("wallets", root().join("tests/e2e/wallets/requirements.txt"), &[])
}

/// A Python with tronpy.
pub fn tronpy() -> PathBuf {
    venv("tronpy", root().join("tests/e2e/tron/requirements.txt"), &[])
}

/// A directory with TronWeb, and with `tronweb.mjs`, which uses it.
pub fn tronweb() -> PathBuf {
    npm("tronweb", &root().join("tests/e2e/tron"), &["package.json", "package-lock.json", "tronweb.mjs"], |_| ())
}

/// A Python with the libraries of Standard Webhooks, CloudEvents and JSON Schema.
pub fn events() -> PathBuf {
    venv("events", example("events/requirements.txt"), &[])
}

/// A Python environment with the dependencies, linter and type checker of the `tigertally` package.
pub fn for_packages() -> PathBuf {
    let requirements = root().join("clients/test/requirements.txt");
    let dir = environment("for_packages", std::slice::from_ref(&requirements), |dir| {
        create_venv(dir);
        run_ok(pip_install(dir, &requirements).args([WHEELS_ONLY, NO_COMPILE]));
        // The scripts run with `-B`, so each would compile these again.
        let used = "import btclib.script.engine, btclib_wallet.psbt, google.rpc.status_pb2, grpc, jwt, solders, web3";
        run_ok(Command::new(dir.join("bin/python")).args(["-c", used]));
    });
    dir.join("bin/python")
}

/// The program schemathesis, which tests an API against its OpenAPI file. Only a long run installs it.
pub fn schemathesis() -> PathBuf {
    venv("schemathesis", root().join("clients/test/tools-requirements.txt"), &[NO_COMPILE])
        .with_file_name("schemathesis")
}

/// `clients/test/batches` with viem, and the contracts of Safe and ERC-4337. Only a long run installs them.
pub fn batch_contracts() -> PathBuf {
    let sources = ["package.json", "package-lock.json", "vectors.mjs"];
    npm("batch_contracts", &root().join("clients/test/batches"), &sources, |_| ())
}

/// The dependencies of the TypeScript SDK and of its tests, in `node_modules`.
pub fn typescript_sdk() -> PathBuf {
    npm("typescript_sdk", &root().join("clients/typescript"), &["package.json", "package-lock.json"], |_| ())
}

/// A Python with moto, an S3 server.
pub fn moto() -> PathBuf {
    venv("moto", root().join("tests/e2e/s3/requirements.txt"), &[NO_COMPILE])
}

/// A Python with localstripe, and with the SDKs of the processors that have example routes.
pub fn processors() -> PathBuf {
    let sources = ["requirements.txt", "source-only.txt"].map(|name| root().join("tests/e2e/processors").join(name));
    let dir = environment("processors", &sources, |dir| {
        create_venv(dir);
        // Without isolation, the pinned setuptools builds the packages that have no wheel.
        for (file, option) in sources.iter().zip([WHEELS_ONLY, "--no-build-isolation"]) {
            run_ok(pip_install(dir, file).args(["--use-pep517", NO_COMPILE, option]));
        }
    });
    dir.join("bin/python")
}

/// A Python with the API schemas of Kubernetes.
pub fn kubernetes() -> PathBuf {
    venv("kubernetes", root().join("tests/e2e/packages/requirements.txt"), &[NO_COMPILE])
}

/// The directory with `litewitness`, `witnessctl`, `stripe-mock` and `tlogcheck`.
pub fn go_tools() -> PathBuf {
    environment("go_tools", &checkout_files(&["tests/go"]), |dir| run_ok(go_script("build").arg(dir)))
}

/// Downloads and compiles the dependencies of the Go SDK into Go's own cache.
pub fn go_sdk() -> PathBuf {
    environment("go_sdk", &checkout_files(&["clients/go/*go.mod", "tests/go/run", "tests/go/toolchain"]), |_| {
        for module in ["clients/go", "clients/go/ethereum"] {
            run_ok(with_go("go", module).args(["build", "./..."]));
        }
    })
}

/// The program staticcheck, a linter for Go.
pub fn staticcheck() -> PathBuf {
    let install = |dir: &Path| run_ok(go_script("install-staticcheck").arg(dir.join("prefix")));
    environment("staticcheck", &["tests/go/install-staticcheck".into()], install).join("prefix/bin/staticcheck")
}

/// The directory with the programs grpcurl and buf.
pub fn grpc_tools() -> PathBuf {
    let install = |dir: &Path| run_ok(go_script("install-grpc-tools").arg(dir.join("prefix")));
    environment("grpc_tools", &["tests/go/install-grpc-tools".into()], install).join("prefix/bin")
}

/// The compiled program of `clients/examples/grpc/go`.
pub fn grpc_go() -> PathBuf {
    let buf = grpc_tools().join("buf");
    let folder = grpc_example("go", |folder| {
        // Go first compiles the plugins, which can exceed buf's time limit on a busy machine.
        run_ok(with_go(&buf, folder).args(["generate", "--timeout=0"]));
        // `lints::go` cannot check this file, because the checkout has no stubs.
        run_ok(with_go("go", folder).args(["vet", "sign.go"]));
        run_ok(with_go("go", folder).args(["build", "sign.go"]));
    });
    folder.join("sign")
}

/// The compiled program of `clients/examples/grpc/java`, for `java -jar`.
pub fn grpc_java() -> PathBuf {
    let folder = grpc_example("java", |folder| {
        let repository = format!("-Dmaven.repo.local={}", cache::directory().join("maven").display());
        run_ok(Command::new("mvn").args(["--batch-mode", "--quiet", &repository, "package"]).current_dir(folder));
    });
    folder.join("target/sign.jar")
}

/// Builds a copy of an example, so that its generated stubs stay out of the checkout.
fn grpc_example(language: &str, build: impl FnOnce(&Path)) -> PathBuf {
    let folder = format!("clients/examples/grpc/{language}");
    let sources = checkout_files(&[&folder, "tools/agent/proto"]);
    let dir = environment(&format!("grpc_{language}"), &sources, |dir| {
        for source in &sources {
            copy(&root().join(source), &dir.join(source));
        }
        build(&dir.join(&folder));
    });
    dir.join(folder)
}

/// HashiCorp's Vault: from conda-forge if the machine has micromamba, otherwise from the PATH.
pub fn vault() -> PathBuf {
    let script = root().join("clients/test/vault/install");
    let install = |dir: &Path| run_ok(Command::new(&script).arg(dir.join("prefix")));
    environment("vault", std::slice::from_ref(&script), install).join("prefix/bin/vault")
}

/// A directory with `client.mjs`, which uses node-vault, and `go-client`, which uses Vault's Go client.
pub fn vault_clients() -> PathBuf {
    let sources = ["package.json", "package-lock.json", "client.mjs", "go.mod", "go.sum", "main.go"];
    npm("vault_clients", &root().join("clients/test/vault"), &sources, |dir| {
        run_ok(with_go("go", dir).args(["build", "-o", "go-client", "."]));
    })
}

/// A command that runs with the tests' Go and its caches, in a folder of the checkout.
pub fn with_go(program: impl AsRef<OsStr>, folder: impl AsRef<Path>) -> Command {
    let mut command = go_script("run");
    command.arg(program).current_dir(root().join(folder));
    command
}

fn go_script(name: &str) -> Command {
    let mut command = Command::new(root().join("tests/go").join(name));
    command.env("TALLY_CACHE", cache::directory());
    command
}

/// The directory with today's packages of the Python, TypeScript and Go SDKs, as `make sdks` builds them.
pub fn sdk_packages() -> PathBuf {
    let script = "deploy/package.py";
    let mut sources = checkout_files(&["clients/python", "clients/typescript", "clients/go"]);
    sources.extend([script, "Cargo.toml", "LICENSE"].into_iter().chain(CONTRACT).map(PathBuf::from));
    environment("sdk_packages", &sources, |dir| {
        run_ok(Command::new("python3").arg(root().join(script)).args(["--only", "sdks", "--out"]).arg(dir));
    })
}

/// One pip serves all environments, because installing pip takes longer than installing most of them.
pub fn pip() -> PathBuf {
    cache::folder("pip", &[], |dir| run_ok(Command::new("python3").args(["-m", "venv"]).arg(dir))).join("bin/pip")
}

fn venv(name: &str, requirements: PathBuf, options: &[&str]) -> PathBuf {
    let dir = environment(name, std::slice::from_ref(&requirements), |dir| {
        create_venv(dir);
        run_ok(pip_install(dir, &requirements).arg(WHEELS_ONLY).args(options));
    });
    dir.join("bin/python")
}

fn create_venv(dir: &Path) {
    run_ok(Command::new("python3").args(["-m", "venv", "--without-pip"]).arg(dir));
}

fn pip_install(venv: &Path, requirements: &Path) -> Command {
    let mut pip = Command::new(pip());
    pip.arg("--python").arg(venv).args(["install", "--quiet", "--disable-pip-version-check"]);
    pip.args(["--require-hashes", "--no-deps", "--requirement"]).arg(requirements);
    pip
}

/// `clients/examples/web3py/pay.py`
pub fn pay_py() -> PathBuf {
    example("web3py/pay.py")
}

/// The compiled program of `clients/examples/typescript`.
pub fn sign_js() -> PathBuf {
    typescript_example().join("dist/sign.js")
}

/// `clients/examples/typescript` with its packages, compiled. `lints::typescript` checks its types.
pub fn typescript_example() -> PathBuf {
    let sources = ["package.json", "package-lock.json", "tsconfig.json", "src/sign.ts"];
    npm("sign_js", &example("typescript"), &sources, |dir| {
        run_ok(Command::new("npm").args(["run", "--silent", "build", "--", "--noCheck"]).current_dir(dir));
    })
}

/// `clients/examples/ethers` with its packages, and anvil among them.
pub fn ethers() -> PathBuf {
    npm("ethers", &example("ethers"), &["package.json", "package-lock.json", "pay.mjs"], |_| ())
}

/// The packages of `apps/console/`, in `node_modules`.
pub fn console_packages() -> PathBuf {
    npm("console", &root().join("apps/console"), &["package.json", "package-lock.json"], |_| ())
}

/// A copy of `apps/console/` with its packages, and its page compiled anew.
pub fn console() -> PathBuf {
    let packages = console_packages();
    let sources = checkout_files(&["apps/console/src", "apps/console/test", "apps/console/*.json"]);
    cache::folder("console-build", &sources, |dir| {
        for source in &sources {
            copy(&root().join(source), &dir.join(source.strip_prefix("apps/console").unwrap()));
        }
        // With a symbolic link, esbuild would write the cache's paths into the page.
        run_ok(Command::new("cp").args(["--archive", "--link"]).arg(packages.join("node_modules")).arg(dir));
        run_ok(Command::new("npm").args(["run", "--silent", "build"]).current_dir(dir));
    })
}

/// A copy of the card form's files and of its browser test, with the console's Playwright.
pub fn card_form() -> TempDir {
    let folder = TempDir::new().unwrap();
    let tools = console_packages();
    let tests = files(&root().join("tests/e2e/cards_collect"));
    copy_into(folder.path(), files(&root().join("apps/collect/web")).into_iter().chain(tests));
    std::os::unix::fs::symlink(tools.join("node_modules"), folder.path().join("node_modules")).unwrap();
    folder
}

/// A directory for `PYTHONPATH` with the files that the wheel of `clients/python` has. Use it with [`for_packages`].
pub fn python_library() -> TempDir {
    let folder = TempDir::new().unwrap();
    let more = CONTRACT.map(|file| root().join(file));
    let sources = files(&root().join("clients/python/src/tigertally")).into_iter().filter(|file| file.is_file());
    copy_into(&folder.path().join("tigertally"), sources.chain(more));
    folder
}

/// A small shop that uses the card form and the Python library.
pub fn shop_py() -> PathBuf {
    root().join("tests/e2e/cards_collect/shop.py")
}

fn copy_into(folder: &Path, files: impl Iterator<Item = PathBuf>) {
    for file in files {
        copy(&file, &folder.join(file.file_name().unwrap()));
    }
}

/// Copies a file, and creates the folders above the copy.
pub fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to.parent().unwrap()).unwrap();
    std::fs::copy(from, to).unwrap();
}

/// The anvil binary: from its npm package on x86-64, otherwise from the PATH.
pub fn anvil() -> PathBuf {
    let packaged = ethers().join("node_modules/@foundry-rs/anvil-linux-amd64/bin/anvil");
    if packaged.is_file() {
        return packaged;
    }
    let found = Command::new("anvil").arg("--version").output().is_ok_and(|output| output.status.success());
    assert!(found, "anvil is missing: npm has it for x86-64 only, so put foundry's `anvil` on the PATH");
    "anvil".into()
}

fn npm(name: &str, from: &Path, sources: &[&str], build: impl Fn(&Path)) -> PathBuf {
    let paths: Vec<_> = sources.iter().map(|source| from.join(source)).collect();
    environment(name, &paths, |dir| {
        for source in sources {
            copy(&from.join(source), &dir.join(source));
        }
        run_ok(
            Command::new("npm")
                .args(["ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"])
                .current_dir(dir),
        );
        build(dir);
    })
}

/// The files that match Git's pathspecs, relative to the checkout. New files count, unless Git ignores them.
pub fn checkout_files(pathspecs: &[&str]) -> Vec<PathBuf> {
    let mut git = Command::new("git");
    git.args(["ls-files", "-z", "--cached", "--others", "--exclude-standard", "--"]).args(pathspecs);
    let root = root();
    let output = git.current_dir(&root).output().unwrap();
    assert!(output.status.success(), "{}", output_text(&output));
    let mut files: Vec<_> = str::from_utf8(&output.stdout).unwrap().split_terminator('\0').map(PathBuf::from).collect();
    // Git lists a deleted file until the deletion is staged.
    files.retain(|file| root.join(file).is_file());
    files.sort();
    files.dedup();
    files
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

/// Runs a command that must succeed.
pub fn run_ok(command: &mut Command) {
    let output = command.output();
    let output = output.unwrap_or_else(|error| panic!("{command:?}: {error}; `make setup` installs missing programs"));
    assert!(output.status.success(), "{command:?}:\n{}", output_text(&output));
}

/// Everything that a program has printed.
pub fn output_text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}
