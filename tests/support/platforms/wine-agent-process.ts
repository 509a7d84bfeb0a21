import { once } from 'node:events';
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { devNull, tmpdir } from 'node:os';
import path from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';

import { createAppContainer } from '#agent/sandbox/appcontainer/appcontainer.ts';
import { openContainers } from '#agent/sandbox/appcontainer/containers.ts';
import { findAppContainer } from '#agent/sandbox/appcontainer/find-appcontainer.ts';
import { testProcess, testTree } from '#agent/sandbox/self-test.ts';
import { isMetered } from '#agent/telemetry/metered.ts';
import { windowsTable } from '#agent/telemetry/process-tables.ts';
import { openWindowsSensors } from '#agent/telemetry/windows.ts';
import { checkServiceRights } from '#bin/doctor/windows/service-rights.ts';
import { realHost } from '#runtime/host.ts';
import { isAlive, startedAt } from '#runtime/os/processes.ts';
import { loadWin32, type Win32 } from '#runtime/os/windows/win32.ts';
import { withProfileDoubles } from '#tests/support/platforms/wine-doubles.ts';

/** Runs in Node for Windows under Wine, and writes what it observes to the file in its argument. Only the profile functions are doubles. */

const profiles = new Set<unknown>();
const doubled = withProfileDoubles(loadWin32(), profiles);
const { koffi } = doubled;
const CONTAINER_AUTHORITY = 15;
/** For each list that was written: the name of the file, and the flags and rights of the container's entries. */
const written: string[] = [];

function containerEntries(list: bigint): string[] {
  const bytes = Buffer.from(koffi.decode(list, 'uint8_t', koffi.decode(list, 2, 'uint16_t')));
  const entries: string[] = [];
  for (let at = 8, left = bytes.readUInt16LE(4); left > 0; left--, at += bytes.readUInt16LE(at + 2)) {
    if (bytes[at + 15] === CONTAINER_AUTHORITY) entries.push(`${bytes[at + 1]}:${bytes.readUInt32LE(at + 4).toString(16)}`);
  }
  return entries.sort();
}

const win32: Win32 = {
  ...doubled,
  async callAsync(name, ...args) {
    if (name !== 'SetNamedSecurityInfoW') return doubled.callAsync(name, ...args);
    written.push([path.basename((args[0] as Buffer).toString('utf16le').slice(0, -1)), ...containerEntries(args[5] as bigint)].join(' '));
    return doubled.callAsync(name, ...args);
  },
};
const containers = openContainers(win32);
const sandbox = createAppContainer({ containers, launcher: fileURLToPath(new URL('launcher.js', import.meta.url)) });
const folder = mkdtempSync(path.join(tmpdir(), 'corpgrid-'));
const spawnNode = (...args: string[]) => sandbox.spawn({ file: process.execPath, args, cwd: '/', reads: [], writes: [] });

async function runCommand(argv: string[]): Promise<unknown> {
  const tree = await sandbox.openTree({
    scheduler: realHost().scheduler,
    parentFolder: folder,
    memoryBytes: 2 ** 30,
    tasks: 16,
    entries: [],
  });
  const stdinPath = path.join(folder, 'input');
  writeFileSync(stdinPath, 'input');
  let printed = '';
  const output = (_stream: string, bytes: Uint8Array): undefined => void (printed += Buffer.from(bytes).toString());
  const end = await tree.run({ argv, env: tree.environment, entries: [], stdinPath, maxFileBytes: 1, started: () => undefined, output });
  await tree.close();
  return { ...end, printed: printed.trim() };
}

/** A worker that replies with the contents of the file that its request names. */
async function runWorker(): Promise<unknown> {
  const options = { scheduler: realHost().scheduler, parentFolder: folder, memoryBytes: 2 ** 30, tasks: 16, entries: [], hasChannel: true };
  const tree = await sandbox.openTree(options);
  const source = path.join(folder, 'provided');
  writeFileSync(source, 'one\ntwo');
  const script = 'b = Buffer.alloc(999); fs.writeSync(4, fs.readFileSync(b.toString("utf8", 0, fs.readSync(3, b))))';
  let reply: Promise<string> | undefined;
  function started(): void {
    reply = tree.channel && text(tree.channel.replies);
    void tree.channel?.provide(new Map([['file', source]])).then((at) => tree.channel?.requests.write(path.join(at, 'file')));
  }
  const command = { argv: [process.execPath, '-e', script], env: tree.environment, entries: [], stdinPath: devNull, maxFileBytes: 1 };
  const end = await tree.run({ ...command, started, output: () => undefined });
  await tree.close();
  return { ...end, reply: await reply };
}

const CASES: Record<string, () => unknown> = {
  async grants() {
    const [file, readable, writable] = ['file', 'readable', 'writable'].map((name) => path.join(folder, name)) as [string, string, string];
    writeFileSync(file, '');
    for (const each of [readable, writable]) mkdirSync(each);
    await (await containers.create({ reads: [file, readable], writes: [writable] })).remove();
    return written.splice(0);
  },
  async shared() {
    const [first, second] = ['first', 'second'].map((name) => path.join(folder, name)) as [string, string];
    const capabilities = [];
    for (const shared of [first, first, second]) {
      mkdirSync(shared, { recursive: true });
      const container = await containers.create({ reads: [], writes: [], shared });
      capabilities.push(container.capability);
      await container.remove();
    }
    return { capabilities, lists: written.splice(0) };
  },
  async streams() {
    const script = `process.stdin.on('data', (input) => { console.log(JSON.stringify([String(input), process.argv.slice(1), Object.keys(process.env)])); console.error('log'); process.exit(7) })`;
    const child = spawnNode('-e', script, ...JSON.parse(process.argv[3] ?? '[]'));
    child.stdin?.write('input');
    const [stdout, stderr, [code]] = await Promise.all([text(child.stdout as never), text(child.stderr as never), once(child, 'close')]);
    return { stdout, stderr, code };
  },
  async kill() {
    const child = spawnNode('-e', 'console.log(process.pid); setTimeout(() => {}, 60000)');
    const pid = Number(String(await once(child.stdout as never, 'data')));
    const before = isAlive(pid);
    child.kill('SIGKILL');
    await once(child, 'close');
    return [before, isAlive(pid)];
  },
  command: () => runCommand(['cmd', '/d', '/c', 'echo ok>file && type file && exit 5']),
  input: () => runCommand([process.execPath, '-p', 'fs.readFileSync(0, "utf8")']),
  worker: runWorker,
  missing: () => runCommand(['no-such-program']),
  processProbe: () => testProcess(sandbox),
  treeProbe: () => testTree(sandbox),
  serviceRights: () => checkServiceRights([folder]),
  found: async () => findAppContainer().then(({ sandbox: { grade }, problem }) => ({ grade, ...problem })),
  sensors: () => ({ idleMs: openWindowsSensors().idleMs(), power: openWindowsSensors().power() }),
  metered: () => isMetered('win32'),
  async load() {
    const table = await windowsTable(Date.now)(Infinity);
    const own = table.get(process.pid);
    const agents = [...table.values()].filter((each) => each.isGrid());
    return { cores: own?.cores, hasParent: own?.parent === process.ppid, agents: agents.map((each) => each === own) };
  },
  start: () => [startedAt(process.pid), startedAt(process.pid), startedAt(4_000_000)],
  profiles: () => profiles.size,
};

const results: Record<string, unknown> = {};
for (const [name, observe] of Object.entries(CASES)) {
  results[name] = await (async () => observe())().catch((error: Error) => error.stack);
  writeFileSync(process.argv[2] ?? '', JSON.stringify(results));
}
