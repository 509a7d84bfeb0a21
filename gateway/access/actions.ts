import { GRID_ROUTES } from '#contract/routes/grid-routes.ts';
import { JOB_ROUTES } from '#contract/routes/jobs.ts';
import { type Action, type Merged, NO_KEY, type Route, VIEWERS } from '#contract/routes/route.ts';

import { DIALECT_ROUTES } from '../dialects/declarations.ts';

export type DeclaredRoutes = Merged<typeof GRID_ROUTES & typeof DIALECT_ROUTES>;

/** Every HTTP route except the web UI, by a name such as `GET /api/jobs/:id`. */
export const ROUTES: ReadonlyMap<string, Route & { readonly tag: string }> = new Map(
  Object.entries({ ...GRID_ROUTES, ...DIALECT_ROUTES }).flatMap(([tag, routes]) =>
    Object.entries<Route>(routes).map(([name, route]) => [name, { ...route, tag }] as const),
  ),
);

const SOCKET_READS = ['jobs', 'devices', 'watch', 'unwatch', 'shard', 'why', 'devices:unwatch', 'map', 'map:unwatch'];

/** The routes, the web UI, the socket.io events, and what the grid or its operator does without a request. */
export const ACTIONS: ReadonlyMap<string, Partial<Action>> = new Map<string, Partial<Action>>([
  ...ROUTES,
  ['GET /*', { roles: NO_KEY }],
  ['socket connect', { roles: VIEWERS }],
  ['socket tunnel', { clients: 'same level' }],
  ['socket submit', JOB_ROUTES['POST /api/jobs']],
  ...SOCKET_READS.map((event) => [`socket ${event}`, { roles: VIEWERS, audit: false }] as const),
  ['retention deleted job', { audit: ['jobs', 'delete/deleted the job {job} at the end of its retention period'] }],
  ['erasure confirmed', { audit: ['jobs', 'finish/finished the erasure of {job} from all devices'] }],
  ['corpgrid db restore', { audit: ['settings', 'restore/restored the grid from a backup'] }],
  ['corpgrid up', { audit: ['access', 'create/created the key {key} with corpgrid up'] }],
  ['corpgrid keys recover', { audit: ['access', 'create/created the key {key} with corpgrid keys recover'] }],
]);
