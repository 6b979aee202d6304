// What drivers tell a server about their machine. A component sees nothing of the real one.
export default {
  EOL: "\n",
  arch: () => "wasm32",
  availableParallelism: () => 1,
  endianness: () => "LE",
  homedir: () => "/",
  hostname: () => "localhost",
  networkInterfaces: () => ({}),
  platform: () => "wasi",
  release: () => "",
  type: () => "WASI",
};
