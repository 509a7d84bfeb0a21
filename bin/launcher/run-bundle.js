// Runs a command from one of the CLI's bundles, in this process (docs/decisions/0036-the-npm-package.md). It is plain JavaScript,
// which starts faster. scripts/package/bundle-cli.ts describes the bundle's format.
import { CACHE_FOLDER, clientCache, IS_CLONE, ROOT } from '../../runtime/programs/locations.js';
import { renameSync } from '../../runtime/programs/rename-sync.js';

// An `import` would also load what these modules export lazily.
const { getBuiltinModule } = process;
const [fs, path, url, vm] = ['node:fs', 'node:path', 'node:url', 'node:vm'].map((name) => getBuiltinModule(name));

export const BUNDLED_COMMANDS =
  `--version run submit schedules jobs results retry cancel pause resume delete erase erasures notices logs exec
  environments builders verify log deployments devices cluster pardon drain undrain revoke trust batches usage prices events secrets tenants
  actors objects`.split(/\s+/);

export const SERVER_COMMANDS = ['up', 'agent'];

/** By then a server has started, and V8 has not yet discarded the bytecode of its start. */
const SERVER_CACHE_MS = 5_000;

export function bundleFiles(server) {
  const name = server === undefined ? 'cli' : `cli-${server}`;
  const installed = path.join(IS_CLONE ? CACHE_FOLDER : ROOT, name, 'bundle.js');
  const cache = clientCache(name);
  // A user's cache may serve several clones.
  const folder = IS_CLONE && cache !== path.dirname(installed) ? clientCache(`${name}-${fs.statSync(ROOT).ino}`) : cache;
  return { installed, folder, own: IS_CLONE ? path.join(folder, 'bundle.js') : installed };
}

/** The bundle and its cache only save time, so no error of theirs ends a command. */
function ifPossible(work) {
  try {
    return work();
  } catch {
    return undefined;
  }
}

/** A checkout or a copy can restore a file's modification time, but not its change time. */
export function stampOf(file) {
  const { ino, size, mtimeMs, ctimeMs } = fs.statSync(file);
  return [ctimeMs, mtimeMs, size, ino];
}

/** The file is read once, so a build that replaces it does not affect a running command. Undefined if it is cut off or stale. */
function currentBundle(file) {
  const bytes = fs.readFileSync(file);
  const start = bytes.indexOf('\n');
  const { inputs, size, ...header } = JSON.parse(bytes.toString('utf8', '//'.length, start));
  const isUnchanged = ([name, stamp]) => stampOf(`${ROOT}/${name}`).every((value, n) => value === stamp[n]);
  return bytes.length - start === size && inputs.every(isUnchanged) ? { ...header, code: bytes.toString('latin1', start) } : undefined;
}

/** After a failure, the command runs from the sources, which show their own errors. */
function buildBundle(server, { folder, own }) {
  fs.accessSync(path.join(ROOT, 'node_modules', 'vite'));
  fs.mkdirSync(folder, { recursive: true });
  fs.accessSync(folder, fs.constants.W_OK);
  const options = { cwd: ROOT, env: { ...process.env, NODE_OPTIONS: '' }, stdio: 'ignore' };
  getBuiltinModule('node:child_process').spawnSync(process.execPath, ['scripts/build-cli.ts', ...(server ? [server] : [])], options);
  const built = ifPossible(() => currentBundle(own));
  if (server && !built)
    process.stderr.write(`note: starting from the sources, because \`node scripts/build-cli.ts ${server}\` has failed\n`);
  return built;
}

export function findBundle(server, mayBuild, files = bundleFiles(server)) {
  const found = ifPossible(() => currentBundle(files.own)) ?? ifPossible(() => currentBundle(files.installed));
  return found ?? (mayBuild && IS_CLONE ? ifPossible(() => buildBundle(server, files)) : undefined);
}

function saveCache(file, bytes) {
  const temporary = `${file}.${Math.random()}`;
  fs.mkdirSync(path.dirname(file), { recursive: true });
  fs.accessSync(path.dirname(file), fs.constants.W_OK);
  try {
    fs.writeFileSync(temporary, bytes(), { flush: true });
    renameSync(temporary, file);
  } finally {
    fs.rmSync(temporary, { force: true });
  }
}

/**
 * Node's compile cache lacks the functions that are compiled at their first call. This one is therefore saved
 * after they have run. It starts with the bundle's hash, because V8 compares only the source's length, and with the number of chunks that it
 * covers.
 */
function compile({ code, sha256 }, { folder, own }, variant, loaded) {
  const file = path.join(folder, `${process.version}-${process.arch}-${variant}.cache`);
  const found = ifPossible(() => fs.readFileSync(file));
  const cachedData = found?.toString('latin1', 0, sha256.length) === sha256 ? found.subarray(sha256.length + 1) : undefined;
  const script = new vm.Script(code, { filename: own, cachedData });
  const covered = script.cachedDataRejected === false ? found[sha256.length] : 0;
  return { script, save: cacheSaver(script, sha256, file, covered, loaded) };
}

/** Separate from `compile`, so that a server does not keep the bytes of its old cache in a closure. */
function cacheSaver(script, sha256, file, covered, loaded) {
  const bytes = () => Buffer.concat([Buffer.from(sha256), Buffer.of(loaded.size), script.createCachedData()]);
  return () => loaded.size > covered && ifPossible(() => saveCache(file, bytes));
}

/** A bundled module's `import.meta`, by the module's path below the root. It has no `resolve`, so MikroORM finds no optional extensions. */
function metaOf(name) {
  const filename = path.join(ROOT, name);
  return { url: url.pathToFileURL(filename).href, filename, dirname: path.dirname(filename), main: false };
}

/** A preloaded module may hook into the loading of others, as tracing libraries do, and would miss those in a bundle. */
function hasPreload() {
  return /(^|[\s"])(-r|--require|--import|--(experimental-)?loader)\b/.test([process.env.NODE_OPTIONS, ...process.execArgv].join(' '));
}

/** run-bundle.d.ts documents it. */
export async function runBundle({ mayBuild }) {
  const [command, ...args] = process.argv.slice(2);
  const server = mayBuild && IS_CLONE && SERVER_COMMANDS.includes(command) && !hasPreload() ? command : undefined;
  // A local run needs the agent's code.
  if (server === undefined && (!BUNDLED_COMMANDS.includes(command) || args.includes('--local'))) return false;
  const files = bundleFiles(server);
  const bundle = findBundle(server, mayBuild, files);
  // The launcher must first install the packages of a changed lockfile.
  if (bundle === undefined || (!mayBuild && !bundle.matchesLockfile)) return false;
  const loaded = new Map();
  // V8 refuses a cache that was saved under other flags, and a server has its own (node-flags.js).
  const { script, save } = compile(bundle, files, server ? getBuiltinModule('node:v8').cachedDataVersionTag() : command, loaded);
  process.once('exit', save);
  if (server) setTimeout(() => process.off('exit', save) && save(), SERVER_CACHE_MS).unref();
  const chunks = script.runInThisContext();
  function load(name) {
    if (!loaded.has(name) && name in chunks) chunks[name](loaded.set(name, {}).get(name), load, metaOf);
    return loaded.get(name) ?? getBuiltinModule(name) ?? getBuiltinModule('node:module').createRequire(files.installed)(name);
  }
  await load('./main.js').runProgram();
  return true;
}
