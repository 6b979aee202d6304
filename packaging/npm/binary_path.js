// Prints the path of the binary. Each platform has a package with its binary, and npm installs the
// one that suits the machine.
const { version, optionalDependencies } = require("./package.json");

function fail(message) {
  console.error(`error: ${message}`);
  process.exit(1);
}

const { platform, arch } = process;
const name = `oprc-${platform}-${arch}`;
if (!(name in optionalDependencies)) {
  fail(
    `oprc runs on Linux on x86-64 or arm64, but this is ${platform} on ${arch}; ` +
      "use a Linux container or virtual machine",
  );
}
try {
  const installed = require(`${name}/package.json`).version;
  if (installed !== version) {
    fail(`oprc ${version} needs the same version of ${name}, but ${installed} is installed`);
  }
  console.log(require.resolve(`${name}/oprc`));
} catch (error) {
  if (error.code !== "MODULE_NOT_FOUND") throw error;
  if (!process.report.getReport().header.glibcVersionRuntime) {
    fail("oprc needs glibc, so it does not run on Alpine or other systems with musl");
  }
  fail(
    `the package ${name} with the binary is missing; ` +
      "install it too, or install oprc without --omit=optional",
  );
}
