import type { Identity } from '#contract/api/access.ts';
import { DeviceSummary, JOBS_AT_ONCE, JobSummary, type JobsBefore } from '#contract/api/live.ts';

import { createGridHttp, type Fetch, type GridHttp } from '../live/grid-http.ts';
import { connectGrid, type GridSocket } from '../live/grid-socket.ts';
import { createKeyedList, type KeyedList, type ListView } from '../live/keyed-list.ts';
import { watchIdentity } from '../live/identity.ts';
import { type LiveView, onDemand } from '../live/on-demand.ts';
import type { Source } from '../live/source.ts';
import type { Timing } from '../live/timing.ts';
import { newestFirst } from '../routes/jobs/job-filter.ts';

/** The connection and the live lists that signed-in pages share. The caller of `openSession` closes it. */
export interface Session {
  readonly key: string;
  readonly timing: Timing;
  readonly socket: GridSocket;
  readonly http: GridHttp;
  /** Null until the coordinator has responded, which is before any page is shown. */
  readonly identity: Source<Identity | null>;
  readonly jobs: KeyedList<JobSummary>;
  /** Loaded only while `view` has a subscriber. On a large grid, prefer the cluster map (live/cluster-map.ts). */
  readonly devices: LiveView<ListView<DeviceSummary>>;
  readonly isClosed: boolean;
  close(): void;
}

function watchDevices(socket: GridSocket, timing: Timing): LiveView<ListView<DeviceSummary>> {
  const list = createKeyedList({
    socket,
    timing,
    request: 'devices',
    event: 'device',
    schema: DeviceSummary,
    isGone: (device) => device.retired === true,
    keyOf: (device) => device.id,
    compare: (a, b) => a.enrolledAt - b.enrolledAt,
  });
  return {
    view: list.view,
    close() {
      list.close();
      if (socket.connection.get().phase === 'connected') socket.request('devices:unwatch').catch(() => {});
    },
  };
}

export function openSession(options: { key: string; base: string; timing: Timing; fetch: Fetch }): Session {
  const { key, base, timing, fetch } = options;
  const socket = connectGrid({ url: base, key, timing });
  const http = createGridHttp({ base, key, fetch });
  const whoami = watchIdentity(socket.connection, timing, () => http.whoami());
  const jobs = createKeyedList({
    socket,
    timing,
    request: 'jobs',
    event: 'jobs:changed',
    goneEvent: 'jobs:gone',
    pages: { size: JOBS_AT_ONCE, behind: ({ submittedAt, id }): JobsBefore => ({ submittedAt, id }) },
    schema: JobSummary,
    keyOf: (job) => job.id,
    compare: newestFirst,
  });
  const devices = onDemand(timing, { phase: 'loading', rows: [], problem: null, hasMore: false }, () => watchDevices(socket, timing));
  let isClosed = false;
  return {
    key,
    timing,
    socket,
    http,
    identity: whoami.identity,
    jobs,
    devices,
    get isClosed() {
      return isClosed;
    },
    close() {
      isClosed = true;
      whoami.close();
      jobs.close();
      devices.close();
      socket.close();
    },
  };
}
