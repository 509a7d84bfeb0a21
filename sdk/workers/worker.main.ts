import { read, readFileSync, writeSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { inspect, promisify } from 'node:util';

import { type Batch, type BatchReply, decode, describeThrown, encode } from './values.ts';

/** The program of `grid.workers` in the sandbox: it imports the user's module, and speaks the worker protocol (docs/workers.md). */

type UserFunction = (value: unknown, context: object) => unknown;

const [REQUESTS, REPLIES] = [3, 4];
const [, , moduleFile = '', dataFile = ''] = process.argv;
const readSome = promisify(read);
const streams = [process.stdout, process.stderr];

function send(header: object, body: Uint8Array = new Uint8Array()): void {
  const head = Buffer.from(`00000000${JSON.stringify(header)}`);
  head.writeUInt32LE(head.length - 8, 0);
  head.writeUInt32LE(body.length, 4);
  for (const bytes of [head, body]) for (let at = 0; at < bytes.length;) at += writeSync(REPLIES, bytes, at);
}

/** It never reads ahead, because a pending read would keep `process.exit` from ending the process. */
async function receive(size: number): Promise<Buffer> {
  const bytes = Buffer.allocUnsafe(size);
  for (let at = 0; at < size;) {
    const { bytesRead } = await readSome(REQUESTS, bytes, at, Math.min(size - at, 2 ** 30), null);
    if (bytesRead === 0) process.exit(0);
    at += bytesRead;
  }
  return bytes;
}

async function flushOutput(): Promise<void> {
  for (const stream of streams) if (stream.writableLength > 0) await new Promise((resolve) => stream.write('', resolve));
}

/** As in piscina, an export may be a promise of the function, and a CommonJS module may have its functions as properties. */
async function load(): Promise<ReadonlyMap<string, UserFunction>> {
  const module = (await import(pathToFileURL(moduleFile).href)) as Record<string, unknown>;
  const properties = Object.entries((await module['default']) ?? {}).filter(([name]) => name === 'default' || !(name in module));
  const found = new Map<string, UserFunction>();
  for (const [name, exported] of [...Object.entries(module), ...properties]) {
    const value: unknown = await exported;
    if (typeof value === 'function' && name !== 'module.exports') found.set(name, value as UserFunction);
  }
  return found;
}

function functionOf(name: string): UserFunction {
  const found = functions.get(name);
  if (found !== undefined) return found;
  throw new TypeError(`${moduleFile} exports no function "${name}"; it has: ${[...functions.keys()].sort().join(', ') || 'none'}`);
}

async function call(name: string, argument: Uint8Array): Promise<BatchReply['outcomes'][number]> {
  const since = performance.now();
  try {
    return [true, encode(await functionOf(name)(decode(argument), context)), performance.now() - since];
  } catch (error) {
    return [false, encode(describeThrown(error)), performance.now() - since];
  }
}

const context = { workerData: decode(readFileSync(dataFile)) };
const functions = await load().catch(async (error: unknown) => {
  await flushOutput();
  send({ type: 'error', message: (error instanceof Error ? (error.stack ?? error.message) : inspect(error)).slice(0, 2000) });
  process.exit(1);
});
send({ type: 'ready' });

for (let printedBytes = 0; ;) {
  const sizes = await receive(8);
  const body = (await receive(sizes.readUInt32LE(0) + sizes.readUInt32LE(4))).subarray(sizes.readUInt32LE(0));
  const outcomes = [];
  for (const [item, [name, argument]] of (body.length === 0 ? [] : (decode(body) as Batch)).entries()) {
    send({ type: 'mark', item });
    outcomes.push(await call(name, argument));
  }
  await flushOutput();
  const before = printedBytes;
  printedBytes = process.stdout.bytesWritten + process.stderr.bytesWritten;
  send({ type: 'result' }, encode({ outcomes, hasPrinted: printedBytes > before } satisfies BatchReply));
}
