import type { Trial } from '#contract/deployments/turns.ts';
import { currentVersion } from '#store/deployments.ts';

import type { DeploymentParts } from './deployment-parts.ts';

/** The trial samples this many of each kind's oldest states and as many of its newest, as far as they fit into one page. */
const SAMPLED_AT_EACH_END = 10;

/** The stored states and message names on which a new version is tested. Kinds that the current version has dropped are left out. */
export async function trialOf({ args, changes }: DeploymentParts): Promise<Trial> {
  const { store } = args.services;
  const kinds = currentVersion(changes.row)?.kinds ?? [];
  if (kinds.length === 0) return { states: [], messages: [] };
  const sample = await store.sampleEntities(
    args.id,
    kinds.map(({ name }) => name),
    SAMPLED_AT_EACH_END,
  );
  const states = await store.entityStates(args.id, sample);
  const messages = await store.messageNames(args.id);
  return {
    states: sample.flatMap((entity, n) => (states[n] ? { ...entity, state: Buffer.from(states[n]).toString('base64') } : [])),
    messages: messages.filter(({ kind, message }) =>
      kinds.some(({ name, asks, tells }) => name === kind && [...asks, ...tells].includes(message)),
    ),
  };
}
