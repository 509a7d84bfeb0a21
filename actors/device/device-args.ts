import type { FeedRef } from '#actors/feed/feed.protocol.ts';
import type { Revive } from '#actors/generation/revive.ts';
import type { JobRoutes } from '#actors/job/jobs.protocol.ts';
import type { ModelsRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { PlacementRef } from '#actors/placement/placement.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { AgentHello, ToAgent } from '#contract/agent/agent-link.ts';
import type { LinkSession } from '#runtime/link/server-link.ts';
import type { Session } from '#store/rows.ts';

import type { DevicesRef } from './devices.protocol.ts';
import type { objectAccess } from './peers/object-access.ts';
import type { PeerTracker } from './peers/peer-tracker.ts';
import type { PoolAssignment, PoolWatch } from './pool-watch.ts';

export interface DeviceArgs {
  readonly services: Omit<Services, 'store'>;
  readonly sleepNotes: Pick<Services['store'], 'setSleepNote'>;
  readonly session: Session;
  readonly link: LinkSession<unknown, ToAgent>;
  readonly hello: AgentHello;
  /** The device's settings and the rules of the pools at the start of the session. Changes arrive in the message `assigned`. */
  readonly assignment: PoolAssignment;
  readonly pools: Pick<PoolWatch, 'hasChanges' | 'scopeOf'>;
  readonly peers: { readonly tracker: PeerTracker; readonly accessOf: ReturnType<typeof objectAccess> };
  readonly devices: DevicesRef;
  readonly jobs: () => JobRoutes;
  readonly placement: () => PlacementRef;
  readonly models: () => ModelsRef;
  readonly feed: FeedRef;
  /** Takes over a completion that the agent began for another coordinator, or in an earlier session. */
  readonly revive: Revive;
}
