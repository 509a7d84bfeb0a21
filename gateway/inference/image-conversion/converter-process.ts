import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

import { z } from 'zod';

import { ChatImage, MAX_IMAGE_BYTES } from '#contract/inference/chat-image.ts';
import { GridError } from '#runtime/errors.ts';
import { oneAtATime } from '#runtime/one-at-a-time.ts';

export interface ImageOrder {
  readonly data: string;
  /** The limit of the result, in characters of base64. */
  readonly maxLength: number;
}

const ImageResult = z.union([z.enum(['unchanged', 'damaged', 'too large']), ChatImage.pick({ mediaType: true, data: true })]);
export type ImageResult = z.infer<typeof ImageResult>;

const PROGRAM = fileURLToPath(new URL('./convert.main.ts', import.meta.url));
const TIMEOUT_MS = 60_000;
const MAX_WAITING_PER_TENANT = 256;

/** A process may need several hundred MiB, so one runs at a time. For fairness, each tenant has at most one request in this queue. */
const serially = oneAtATime();
const tenants = new Map<string, { waiting: number; readonly serially: typeof serially }>();

/**
 * Converts in a new process without the coordinator's environment, because native decoders read the users' files.
 *
 * @throws GridError BUSY; an Error with the process's stderr if it fails
 */
export async function convertImages(tenant: string, orders: readonly ImageOrder[]): Promise<ImageResult[]> {
  const own = tenants.get(tenant) ?? { waiting: 0, serially: oneAtATime() };
  if (own.waiting >= MAX_WAITING_PER_TENANT)
    throw new GridError('BUSY', 'too many images wait for their conversion', { fix: 'try again in a moment' });
  tenants.set(tenant, own);
  own.waiting += 1;
  try {
    return await own.serially(() => serially(() => run(orders)));
  } finally {
    if (--own.waiting === 0) tenants.delete(tenant);
  }
}

async function run(orders: readonly ImageOrder[]): Promise<ImageResult[]> {
  const env = { NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'] };
  const ended = promisify(execFile)(process.execPath, [PROGRAM], { env, timeout: TIMEOUT_MS, maxBuffer: 2 * MAX_IMAGE_BYTES });
  // A broken pipe means that the process has failed, which `ended` reports.
  ended.child.stdin?.on('error', () => {}).end(JSON.stringify(orders));
  return ImageResult.array().parse(JSON.parse((await ended).stdout));
}
