import type { Presence } from '../office/presence.ts';

/** All times of this benchmark are in seconds. */
export const MINUTE = 60;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;

export interface Size {
  readonly cores: number;
  readonly gpus: number;
  readonly memoryMiB: number;
}

export interface Machine extends Size {
  /** Only for a desktop. */
  readonly presence?: Presence;
}

/** Its size is that of one shard. */
export interface Job extends Size {
  readonly person: string;
  readonly submitAt: number;
  readonly priority: number;
  readonly shards: number;
  /** The mean time of a shard, and the fraction by which a shard may differ from it. */
  readonly seconds: number;
  readonly spread: number;
  readonly usedMiB: number;
  /** A further part of a job that exceeds CorpGrid's longest time limit. */
  readonly isContinuation?: boolean;
}

export interface Workload {
  readonly machines: readonly Machine[];
  /** In the order of submission. */
  readonly jobs: readonly Job[];
}

export interface JobResult {
  /** Whether no shard of its person was running at the submission. */
  hadNothingRunning: boolean;
  /** The times are Infinity until they are known. */
  startedAt: number;
  finishedAt: number;
}

export function emptyResult(): JobResult {
  return { hadNothingRunning: false, startedAt: Infinity, finishedAt: Infinity };
}

/** Multiples of the golden ratio spread the times evenly, and alike for every scheduler. */
export function secondsOf({ seconds, spread }: Job, shard: number): number {
  return seconds * (1 + spread * (2 * ((0.5 + shard * 0.618_034) % 1) - 1));
}

export function fits(size: Size, room: Size): boolean {
  return size.gpus <= room.gpus && size.cores <= room.cores && size.memoryMiB <= room.memoryMiB;
}

/** The unit of work and of usage: GPUs, or else cores. */
export function weightOf({ gpus, cores }: Size): number {
  return gpus > 0 ? gpus : cores;
}

export function isInUse({ presence }: Machine, at: number): boolean {
  return presence?.[Math.floor(at / MINUTE) % presence.length] === 1;
}
