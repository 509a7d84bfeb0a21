import { CLUSTER_FIX, reachWords } from '#contract/api/words/coordinator-words.ts';
import { maintenanceLines } from '#contract/api/words/maintenance-words.ts';
import { GridError } from '#runtime/errors.ts';
import { outdatedLines } from '#contract/api/words/outdated-words.ts';
import type { Connection } from '#sdk/client/credentials.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';

import { fail, type Finding, ok, warn } from './finding.ts';

const TIMEOUT_MS = 5_000;

/** One finding for each of several coordinators, or for an outdated CLI. None without a key or a grid, which other checks report. */
export async function checkCoordinators({ url, key, pin }: Connection & { readonly url: string }): Promise<Finding[]> {
  const coordinators = await createGridClient({ url, key, pin, program: 'cli' })
    .coordinators(AbortSignal.timeout(TIMEOUT_MS))
    .catch((error: unknown) => (error instanceof GridError && error.code === 'CLIENT_OUTDATED' ? error : []));
  if (coordinators instanceof GridError) return [{ check: 'client', ...fail(coordinators.message, coordinators.fix ?? '') }];
  if (coordinators.length < 2) return [];
  return coordinators.map((one) => {
    const { reaches, misses } = reachWords(one);
    const detail = `${one.address}: ${one.state}${reaches && `, reaches ${reaches}`}${misses && `, cannot reach ${misses}`}`;
    const fix = one.lacksStorage ? `repair what ${one.address}/readyz names; it rejoins by itself` : CLUSTER_FIX;
    return { check: 'coordinator', ...(misses === '' && one.state !== 'standby' ? ok(detail) : fail(detail, fix)) };
  });
}

/** Findings on the grid's maintenance, such as backups. None without an admin key. */
export async function checkMaintenance({ url, key, pin }: Connection & { readonly url: string }): Promise<Finding[]> {
  const lines = await createGridClient({ url, key, pin, program: 'cli' })
    .maintenance(AbortSignal.timeout(TIMEOUT_MS))
    .then(maintenanceLines, () => []);
  return lines.map(({ subject, text, fix }) => ({ check: subject.toLowerCase(), ...(fix === undefined ? ok(text) : warn(text, fix)) }));
}

/** Findings on outdated agents. None without a key or a grid. */
export async function checkAgentLevels({ url, key, pin }: Connection & { readonly url: string }): Promise<Finding[]> {
  const lines = await createGridClient({ url, key, pin })
    .devices(AbortSignal.timeout(TIMEOUT_MS))
    .then(outdatedLines, () => []);
  return lines.map(({ text, fix }) => ({ check: 'agents', ...warn(text, fix) }));
}
