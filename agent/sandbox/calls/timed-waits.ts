import { open } from 'node:fs/promises';

import { readKernelFile } from '#runtime/os/processes.ts';

/** Reads from /proc for how long a blocked thread has asked to wait. */

/** The call's numbers on x64 and arm64, the position of its timeout, and its unit: milliseconds, or a pointer to seconds and their parts. */
const WAITS = [
  { name: 'nanosleep', numbers: [35, 101], at: 0, parts: 1e9 },
  { name: 'clock_nanosleep', numbers: [230, 115], at: 2, parts: 1e9 },
  { name: 'select', numbers: [23], at: 4, parts: 1e6 },
  { name: 'pselect6', numbers: [270, 72], at: 4, parts: 1e9 },
  { name: 'ppoll', numbers: [271, 73], at: 2, parts: 1e9 },
  { name: 'futex', numbers: [202, 98], at: 3, parts: 1e9 },
  { name: 'poll', numbers: [7], at: 2 },
  { name: 'epoll_wait', numbers: [232], at: 3 },
  { name: 'epoll_pwait', numbers: [281, 22], at: 3 },
];

export interface TimedWait {
  /** At most this long. Infinity without a timeout. */
  readonly seconds: number;
  /** Only time ends the wait. Otherwise the thread also waits for an event, as idle servers do. */
  readonly isSleep: boolean;
}

/** `thread` is its folder in /proc. Undefined if the system does not tell. */
export async function timedWaitOf(thread: string): Promise<TimedWait | undefined> {
  const [number, ...args] = readKernelFile(`${thread}/syscall`).split(' ');
  if (args.length === 0) return undefined;
  const call = WAITS.find(({ numbers }) => numbers[process.arch === 'x64' ? 0 : 1] === Number(number));
  const timeout = BigInt((call && args[call.at]) ?? 0);
  if (call === undefined || timeout === 0n) return { seconds: Infinity, isSleep: false };
  // A negative number of milliseconds, which means no timeout, becomes weeks.
  if (call.parts === undefined) return { seconds: Number(BigInt.asUintN(32, timeout)) / 1000, isSleep: false };
  const time = await readTime(thread, timeout, call.parts).catch(() => undefined);
  if (time === undefined) return undefined;
  // The time is a duration, or a moment on one of the two clocks.
  const readings = [time, time - Number(process.hrtime.bigint()) / 1e9, time - Date.now() / 1000];
  // Perl, R and Python before 3.11 sleep in a `select` without descriptors.
  const isSleep = call.name.endsWith('sleep') || (call.name.includes('select') && Number(args[0]) === 0);
  return { seconds: Math.min(...readings.filter((seconds) => seconds > -1)), isSleep };
}

async function readTime(thread: string, position: bigint, parts: number): Promise<number> {
  await using memory = await open(`${thread}/mem`);
  const { buffer } = await memory.read({ buffer: Buffer.alloc(16), position: Number(position) });
  return Number(buffer.readBigUInt64LE(0)) + Number(buffer.readBigUInt64LE(8)) / parts;
}
