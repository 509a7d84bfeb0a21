// Runs a client command from the CLI's bundle, in this process (docs/decisions/0036-the-npm-package.md). Plain JavaScript for Node 20.
// scripts/package/bundle-cli.ts describes the bundle's format.
import { CACHE_FOLDER, clientCache, IS_CLONE, ROOT } from '../../runtime/programs/locations.js';
import { renameSync } from '../../runtime/programs/rename-sync.js';

// An `import` would also load what these modules export lazily.
const { getBuiltinModule } = process;
const [fs, path, vm] = ['node:fs', 'node:path', 'node:vm'].map((name) => getBuiltinModule(name));

export const BUNDLED_COMMANDS =
  `--version run submit schedules jobs results retry cancel pause resume delete erase erasures notices logs exec
  environments builders verify log deployments devices cluster pardon drain undrain revoke trust batches usage prices events secrets tenants
  actors objects`.split(/\s+/);

const INSTALLED_BUNDLE = path.join(IS_CLONE ? CACHE_FOLDER : ROOT, 'cli', 'bundle.js');
const CACHE = clientCache('cli');
// A user's cache may serve several clones.
const OWN_FOLDER = IS_CLONE && CACHE !== path.dirname(INSTALLED_BUNDLE) ? clientCache(`cli-${fs.statSync(ROOT).ino}`) : CACHE;
export const BUNDLE_FILE = IS_CLONE ? path.join(OWN_FOLDER, 'bundle.js') : INSTALLED_BUNDLE;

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
function currentBundle(file = BUNDLE_FILE) {
  const bytes = fs.readFileSync(file);
  const start = bytes.indexOf('\n');
  const { inputs, size, ...header } = JSON.parse(bytes.toString('utf8', '//'.length, start));
  const isUnchanged = ([name, stamp]) => stampOf(`${ROOT}/${name}`).every((value, n) => value === stamp[n]);
  return bytes.length - start === size && inputs.every(isUnchanged) ? { ...header, code: bytes.toString('latin1', start) } : undefined;
}

/** A failure is not reported: the command then runs from the sources, which show their own errors. */
function buildBundle() {
  fs.accessSync(path.join(ROOT, 'node_modules', 'vite'));
  fs.mkdirSync(path.dirname(BUNDLE_FILE), { recursive: true });
  fs.accessSync(path.dirname(BUNDLE_FILE), fs.constants.W_OK);
  const options = { cwd: ROOT, env: { ...process.env, NODE_OPTIONS: '' }, stdio: 'ignore' };
  getBuiltinModule('node:child_process').spawnSync(process.execPath, ['scripts/build-cli.ts'], options);
  return currentBundle();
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
 * Node 20 has no compile cache, and that of Node 24 lacks the functions that are compiled at their first call. This one is therefore saved
 * at the exit. It starts with the bundle's hash, because V8 compares only the source's length, and with the number of chunks that it covers.
 */
function compile({ code, sha256 }, command, loaded) {
  const file = path.join(OWN_FOLDER, `${process.version}-${process.arch}-${command}.cache`);
  const found = ifPossible(() => fs.readFileSync(file));
  const cachedData = found?.toString('latin1', 0, sha256.length) === sha256 ? found.subarray(sha256.length + 1) : undefined;
  const script = new vm.Script(code, { filename: BUNDLE_FILE, cachedData });
  const covered = script.cachedDataRejected === false ? found[sha256.length] : 0;
  const bytes = () => Buffer.concat([Buffer.from(sha256), Buffer.of(loaded.size), script.createCachedData()]);
  process.once('exit', () => loaded.size > covered && ifPossible(() => saveCache(file, bytes)));
  return script;
}

/** run-bundle.d.ts documents it. */
export async function runBundle({ mayBuild }) {
  const [command, ...args] = process.argv.slice(2);
  // A local run needs the agent's code.
  if (!BUNDLED_COMMANDS.includes(command) || args.includes('--local')) return false;
  const found = ifPossible(currentBundle) ?? ifPossible(() => currentBundle(INSTALLED_BUNDLE));
  const bundle = found ?? (mayBuild && IS_CLONE ? ifPossible(buildBundle) : undefined);
  // The launcher must first install the packages of a changed lockfile.
  if (bundle === undefined || (!mayBuild && !bundle.matchesLockfile)) return false;
  const loaded = new Map();
  const chunks = compile(bundle, command, loaded).runInThisContext();
  function load(name) {
    if (!loaded.has(name) && name in chunks) chunks[name](loaded.set(name, {}).get(name), load, new URL('../..', import.meta.url));
    return loaded.get(name) ?? getBuiltinModule(name) ?? getBuiltinModule('node:module').createRequire(INSTALLED_BUNDLE)(name);
  }
  const { needsNewerNode, runProgram } = load('./main.js');
  if (!mayBuild && needsNewerNode(args)) return false;
  await runProgram();
  return true;
}
