import { z } from 'zod';

import { LEVEL } from '../../level.ts';
import { UNKNOWN_VITALS, Vitals } from '../vitals.ts';
import type { ToAgent } from './commands.ts';
import { AgentHello, Capabilities, NOTHING_HELD } from './hello.ts';
import { Beat, FromAgent } from './reports.ts';

/**
 * The part of the link that every level shares, so that an outdated agent can connect, hand back its work and be updated: the greeting, the
 * heartbeat, the drain with its last checkpoints, and the update. Never change what this file accepts or lets through.
 */

/** An agent of another level than the coordinator's gets no work. Null capabilities are not yet known. */
export function isOutdated(capabilities: Pick<Capabilities, 'level'> | null): boolean {
  return capabilities !== null && capabilities.level !== LEVEL;
}

const FixedCapabilities = Capabilities.pick({
  level: true,
  agentVersion: true,
  hostname: true,
  os: true,
  arch: true,
  cores: true,
  memoryBytes: true,
  slots: true,
  installation: true,
  checkOnly: true,
}).extend({ kinds: Capabilities.shape.kinds.catch([]) });

/** An outdated agent offers no models, and wakes no machines. */
const OutdatedVitals = Vitals.omit({ upstreams: true, savedStates: true, wake: true }).catch(UNKNOWN_VITALS);

/** The hello of an outdated agent. Its other capabilities are kept if this level can read them. */
const Greeting = AgentHello.pick({ held: true, epochs: true })
  .extend({
    capabilities: Capabilities.or(FixedCapabilities.transform((fixed): Capabilities => ({ ...fixed, gpus: [], models: [] }))),
    vitals: OutdatedVitals,
  })
  .transform((greeting): AgentHello => ({ ...NOTHING_HELD, ...greeting }));

const OwnLevel = z.object({ capabilities: z.object({ level: z.literal(LEVEL) }) });

export function readHello(payload: unknown): z.ZodSafeParseResult<AgentHello> {
  return (OwnLevel.safeParse(payload).success ? AgentHello : Greeting).safeParse(payload);
}

const OutdatedBeat = Beat.extend({ vitals: OutdatedVitals.optional() }).strip();
const FIXED_REPORTS: readonly FromAgent['type'][] = ['checkpoint', 'attemptReleased', 'drained', 'updateState'];
export const FIXED_COMMANDS: readonly ToAgent['type'][] = ['drain', 'uploadCheckpoint', 'update', 'restart'];

/** Null for a message that the coordinator ignores. The agent keeps its unanswered votes, and delivers them after its update. */
export function readFromOutdatedAgent(raw: unknown): FromAgent | null {
  const message = OutdatedBeat.safeParse(raw).data ?? FromAgent.safeParse(raw).data;
  return message !== undefined && (message.type === 'beat' || FIXED_REPORTS.includes(message.type)) ? message : null;
}
