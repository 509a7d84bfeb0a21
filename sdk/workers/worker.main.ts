import { readFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';

import { encodeExactly, fromClone } from '../deployments/exact-values.ts';
import { describeThrown } from './describe-thrown.ts';
import { fetchThroughProxy } from './proxy-fetch.ts';
import { type Batch, type BatchReply, decode, encode } from './values.ts';
import { failToStart, flushOutput, nextInput, send } from './worker-channel.ts';

/**
 * The program of `grid.workers` in the sandbox: it imports the user's module, and speaks the worker protocol (docs/reference/workers.md).
 */

type UserFunction = (value: unknown, context: object) => unknown;

const [, , moduleFile = '', dataFile = ''] = process.argv;

/** As in piscina, an export may be a promise of the function, and a CommonJS module may have its functions as properties. */
async function load(): Promise<ReadonlyMap<string, UserFunction>> {
  await fetchThroughProxy();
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
    return [true, encodeExactly(await functionOf(name)(fromClone(argument), context), 'result'), performance.now() - since];
  } catch (error) {
    return [false, encodeExactly(describeThrown(error), 'error'), performance.now() - since];
  }
}

const context = { workerData: fromClone(readFileSync(dataFile)) };
const functions = await load().catch(failToStart);
send({ type: 'ready' });

for (let printedBytes = 0; ;) {
  const body = await nextInput();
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
