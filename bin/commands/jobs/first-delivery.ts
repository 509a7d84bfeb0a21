import path from 'node:path';

import { z } from 'zod';

import { ifPossible } from '#runtime/errors.ts';
import { readScan, writeScan } from '#runtime/files/scan-cache.ts';

import { type Destinations, prefixOf } from './way-back.ts';
import { TO_STDOUT } from './table-file.ts';

/** Remembers on this machine where a job's results go, so that its retry delivers to the same places from any folder. */

const Delivery = z.object({
  /** The folder that `./results` is in. */
  base: z.string(),
  out: z.string().optional(),
  table: z.string().optional(),
  /** The project to which the changes are applied. */
  project: z.string().optional(),
});
export type Delivery = z.infer<typeof Delivery>;

export function rememberDelivery(job: string, { out, table, project, base = process.cwd() }: Destinations): void {
  const delivery: Delivery = {
    base,
    out: prefixOf({ out }) ?? (out && path.resolve(out)),
    table: table === TO_STDOUT ? table : table && path.resolve(table),
    project,
  };
  writeScan(`delivery-${job}`, JSON.stringify(delivery));
}

export function recallDelivery(job: string): Delivery | undefined {
  return ifPossible(() => Delivery.parse(JSON.parse(readScan(`delivery-${job}`) ?? '')));
}
