import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { fstatSync, openSync, readSync } from 'node:fs';
import { connect } from 'node:net';
import { setTimeout } from 'node:timers/promises';

/** The user's program. Every 16 ms it reads a part of a file and computes, and it makes round trips meanwhile. It prints its delays in ms. */

export type Delays = Record<'frame' | 'read' | 'roundTrip', number[]>;

const FRAME_MS = 16;
const WARM_UP = 10;
const [file = '', port, seconds] = process.argv.slice(2);
const delays: Delays = { frame: [], read: [], roundTrip: [] };
const end = performance.now() + 1_000 * Number(seconds);

async function frames(): Promise<void> {
  const descriptor = openSync(file, 'r');
  const part = Buffer.alloc(2 * 1024 ** 2);
  const { size } = fstatSync(descriptor);
  for (let due = performance.now(), at = 0; due < end; due = Math.max(due + FRAME_MS, performance.now()), at += part.length) {
    await setTimeout(Math.max(0, due - performance.now()));
    const since = performance.now();
    readSync(descriptor, part, 0, part.length, at % size);
    delays.read.push(performance.now() - since);
    createHash('sha256').update(part).digest();
    delays.frame.push(performance.now() - due);
  }
}

async function roundTrips(): Promise<void> {
  const socket = connect(Number(port), '127.0.0.1').setNoDelay(true);
  for (let since = performance.now(); since < end; since = performance.now()) {
    socket.write('.');
    await once(socket, 'data');
    delays.roundTrip.push(performance.now() - since);
  }
  socket.destroy();
}

await Promise.all([frames(), roundTrips()]);
for (const values of Object.values(delays)) values.splice(0, WARM_UP);
process.stdout.write(JSON.stringify(delays));
