// Runs before every npm script, and before the commands that bin/corpgrid cannot run from the bundle. Plain JavaScript for Node 20 and
// newer: it must run before anything is installed.
//
// In a clone it installs the packages of package-lock.json if node_modules differs from it. The installed package never installs or
// writes to itself. Then it runs the given file under Node 26: the system's, or one that it downloads. If this process is that Node, a
// command that needs no flags runs in it, which saves a second start of Node.
import { spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import nodeModule from 'node:module';
import path from 'node:path';
import { pathToFileURL } from 'node:url';

import { startOf, stillRuns, takeLock, textOf } from '../../runtime/programs/install-lock.js';
import { CACHE_FOLDER, IS_CLONE, IS_OLD_NODE, NODE_MAJOR, ROOT } from '../../runtime/programs/locations.js';
import { executableOf, installProgram, NPM_CI, pathOfNode, PINNED_NPM } from '../../runtime/programs/programs.js';
import { whileReporting } from '../../runtime/programs/report-wait.js';
import { nodeFlags, simulationFlags } from './node-flags.js';

const modules = path.join(ROOT, 'node_modules');
const lockfile = path.join(ROOT, 'package-lock.json');
const stamp = path.join(modules, '.installed-from');
/** The processes that use these packages: one file each, named by its pid and containing its start time. */
const users = path.join(modules, '.in-use');

function lockfileHash() {
  // An `import` would load all of Web Crypto too, and only a clone needs this.
  const { createHash } = nodeModule.createRequire(import.meta.url)('node:crypto');
  return createHash('sha256').update(readFileSync(lockfile)).digest('hex');
}

function isInstalled() {
  return (existsSync(stamp) && readFileSync(stamp, 'utf8') === lockfileHash()) || isMadeByHand();
}

/** Whether the user ran npm since the lockfile last changed, judged by the list of installed packages that npm writes. */
function isMadeByHand() {
  const list = path.join(modules, '.package-lock.json');
  if (!existsSync(list) || statSync(list).mtimeMs < statSync(lockfile).mtimeMs) return false;
  const [present, wanted] = [list, lockfile].map((file) => JSON.parse(readFileSync(file, 'utf8')).packages);
  const isWanted = ([name, { version, integrity }]) => wanted[name]?.version === version && wanted[name].integrity === integrity;
  // Binaries are optional packages. npm leaves out those for other platforms, but also those that need a newer Node than its own.
  const isNeeded = (name, { optional, os, cpu, engines }) =>
    !optional || (engines !== undefined && os?.includes(process.platform) && cpu?.includes(process.arch) && !name.includes('musl'));
  // The entry without a name is this project.
  const isThere = ([name, entry]) => name === '' || entry.peer || name in present || !isNeeded(name, entry);
  return Object.entries(present).every(isWanted) && Object.entries(wanted).every(isThere);
}

/** Ignores write errors: a user who cannot write to node_modules cannot install packages either. */
function note(file, text) {
  try {
    mkdirSync(path.dirname(file), { recursive: true });
    writeFileSync(file, text);
  } catch {}
}

function installIfNeeded() {
  if (isInstalled()) return;
  const isUser = (pid) => stillRuns(Number(pid), textOf(path.join(users, pid)), path.join(users, pid));
  const user = existsSync(users) ? readdirSync(users).find(isUser) : undefined;
  if (user !== undefined) {
    process.stderr.write(
      `package-lock.json has changed, but process ${user} still uses the installed packages. They are updated after it exits.\n`,
    );
    return;
  }
  const binary = nodeBinary();
  // This takes the lock itself.
  if (installProgram('npm') === undefined) process.exit(1);
  const release = takeLock();
  const isDone = isInstalled() || install(binary);
  release();
  if (!isDone) process.exit(1);
}

/** npm runs under the Node that will use the packages: under Node 20.17 it would leave out the binaries of Vite and Vitest. */
function install(binary) {
  process.stderr.write('Installing dependencies from package-lock.json (once, about half a minute) ...\n');
  const args = [...PINNED_NPM, ...NPM_CI, '--no-progress'];
  const options = { cwd: ROOT, stdio: ['ignore', 2, 2] };
  const { status, signal, error } = whileReporting('installing dependencies', () => spawnSync(binary, args, options));
  const cause = error?.message ?? (signal === null ? 'npm’s lines above say why' : `npm was ended by ${signal}`);
  if (status === 0) note(stamp, lockfileHash());
  else process.stderr.write(`The installation failed: ${cause}. The next command tries it again.\n`);
  return status === 0;
}

function nodeBinary() {
  // A reinstall deletes a Node that npm found in node_modules.
  if (!IS_OLD_NODE && existsSync(process.execPath)) return process.execPath;
  if (installProgram('node') !== undefined) return executableOf('node');
  process.stderr.write(
    `CorpGrid needs Node ${NODE_MAJOR} or newer, and this is ${process.version}. Fix the error above, or install it yourself.\n`,
  );
  return process.exit(1);
}

const [file, ...rest] = process.argv.slice(2);
if (file === undefined) {
  process.stderr.write('usage: node bin/launcher/with-node.js FILE [ARGUMENT ...]\n');
  process.exit(2);
}
if (IS_CLONE) installIfNeeded();
const binary = nodeBinary();
// A folder such as /usr/bin must not move ahead of the user's virtual environment.
const firstWithNode = process.env.PATH?.split(path.delimiter).find((folder) => existsSync(path.join(folder, path.basename(binary))));
const nodePath = [pathOfNode(binary)].filter((folder) => folder !== firstWithNode);
const searchPath = [...nodePath, ...(IS_CLONE ? [path.join(modules, '.bin')] : []), process.env.PATH ?? ''];
// Any other binary is the Node that the launcher downloaded.
const major = binary === process.execPath ? undefined : NODE_MAJOR;
const flags = file === 'scripts/simulate.ts' ? simulationFlags(major) : nodeFlags(rest, major);
const args = [...flags, path.join(ROOT, file), ...rest];
const env = {
  // Caching compiled code saves a third of the next command's start time.
  NODE_COMPILE_CACHE: path.join(IS_CLONE ? path.join(modules, '.cache') : CACHE_FOLDER, 'compile'),
  ...process.env,
  PATH: searchPath.join(path.delimiter),
};
const isUnderNpm = /with-node|corpgrid/.test(process.env.npm_lifecycle_script ?? '');

/** Keeps the packages of a clone from being replaced while that process runs. Returns the function that ends this. */
function markInUse(pid) {
  if (!IS_CLONE) return () => {};
  const mark = path.join(users, String(pid));
  note(mark, startOf(pid));
  return () => rmSync(mark, { force: true });
}

async function runInThisProcess() {
  process.once('exit', markInUse(process.pid));
  Object.assign(process.env, env);
  if (env.NODE_COMPILE_CACHE !== '') nodeModule.enableCompileCache(env.NODE_COMPILE_CACHE);
  process.argv.splice(1, Infinity, ...args);
  await import(pathToFileURL(args[0]).href);
}

function runInChild() {
  const child = spawn(binary, args, { stdio: 'inherit', env });
  const unmark = markInUse(child.pid);
  // A supervisor's signal reaches only this process and is passed on. Ctrl-C therefore reaches the child several times, which it counts as
  // one (bin/commands/until-stopped.ts).
  // On Windows `kill` would end the child at once, and the console sends its events to the child anyway.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGBREAK'])
    process.on(signal, () => process.platform === 'win32' || child.kill(signal));
  // npm and npx signal only their shell, and some shells exit without passing the signal on.
  if (isUnderNpm) {
    const shell = process.ppid;
    const watch = setInterval(() => {
      if (process.ppid === shell) return;
      clearInterval(watch);
      child.kill('SIGTERM');
    }, 250).unref();
    // A hangup ends that shell too. The child has received the hangup, and would take SIGTERM for a request to cancel its job.
    process.on('SIGHUP', () => clearInterval(watch));
  }
  child.on('exit', (code, signal) => {
    unmark();
    process.exitCode = code ?? (signal === 'SIGINT' ? 130 : 1);
  });
}

if (file.startsWith('bin/corpgrid.') && binary === process.execPath && flags.length === 0 && !isUnderNpm) {
  await runInThisProcess();
} else if (rest[0] === 'agent' && !isUnderNpm && process.platform !== 'win32' && process.execve !== undefined) {
  // An agent idles for weeks, and this process would add half to its memory. Node 22.15 and newer can replace it.
  markInUse(process.pid);
  process.execve(binary, [binary, ...args], env);
} else runInChild();
