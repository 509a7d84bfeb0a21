import { settlesWithin } from '#runtime/actor/pause.ts';

import type { GatewayArgs } from '../context.ts';

/** A dependency of the coordinator that is unavailable. */
export interface MissingPart {
  readonly part: 'database' | 'objects' | 'cluster' | 'presence' | 'disk';
  readonly message: string;
}

export interface Readiness {
  /** Whether the coordinator can work. Presence (Redis) is not required: without it, silent devices are only noticed later. */
  readonly isReady: boolean;
  readonly missing: readonly MissingPart[];
}

/** Longer than any healthy dependency takes to respond. Most callers of /readyz time out after a few seconds. */
const RESPONSE_TIMEOUT_MS = 800;
/** An unanswered request to S3 is repeated after this time, because TCP's backoff would delay its response beyond the outage. */
const OBJECTS_RETRY_MS = 2_000;
/** S3 is slow, not missing, for this long after a late response. Otherwise load alone would put a coordinator on standby. */
const OBJECTS_SLOW_MS = 3_000;
const NO_OBJECT = '0'.repeat(64);

/**
 * Checks that every dependency of the coordinator responds. Unauthenticated clients may call this, so all callers share the probe that
 * is under way.
 */
export function createReadiness(args: Pick<GatewayArgs, 'services' | 'host' | 'diskFull' | 'cluster'>): () => Promise<Readiness> {
  const { services, host, diskFull, cluster } = args;
  const { store, objects, presence, epochs } = services;

  function probe(part: MissingPart['part'], message: string, ask: () => Promise<unknown>): () => Promise<MissingPart | null> {
    const [againMs, slowMs] = part === 'objects' ? [OBJECTS_RETRY_MS, OBJECTS_SLOW_MS] : [Infinity, 0];
    let asked: Promise<boolean> | null = null;
    let askedAt = 0;
    let slowUntil = -Infinity;
    async function responds(since: number): Promise<boolean> {
      await ask();
      if (host.clock.now() - since > RESPONSE_TIMEOUT_MS) slowUntil = host.clock.now() + slowMs;
      return true;
    }
    return async () => {
      if (asked === null || host.clock.now() - askedAt >= againMs) {
        askedAt = host.clock.now();
        const mine: Promise<boolean> = responds(askedAt).catch(() => false);
        asked = mine;
        void mine.then(() => asked === mine && (asked = null));
      }
      const answer = asked;
      const isAvailable = (await settlesWithin(host, RESPONSE_TIMEOUT_MS, answer)) ? await answer : host.clock.now() < slowUntil;
      return isAvailable ? null : { part, message };
    };
  }

  const probes = [
    probe('database', 'PostgreSQL does not answer', () => store.tenantPolicies()),
    probe('objects', 'the object store does not answer', () => objects.head(NO_OBJECT)),
    probe('presence', 'Redis does not answer: unresponsive devices are detected later', () => presence.remove('readyz', 'nobody')),
  ];

  return async () => {
    const [full, ...asked] = await Promise.all([diskFull(), ...probes.map((one) => one())]);
    const missing = asked.filter((one) => one !== null);
    if (full !== null) missing.unshift({ part: 'disk', message: full.message });
    if (cluster?.standby) missing.push({ part: 'cluster', message: cluster.standby });
    else if (epochs.size === 0) missing.push({ part: 'cluster', message: 'no coordinator owns the work yet' });
    return { isReady: missing.every(({ part }) => part === 'presence'), missing };
  };
}
