import type { Decisions } from './decision.ts';
import { OF_ACCESS } from './of-access.ts';
import { OF_DEVICES, OF_MODELS, OF_POOLS } from './of-machines.ts';
import { OF_BATCHES, OF_DEPLOYMENTS, OF_JOBS, OF_SCHEDULES } from './of-work.ts';

/** One decision for each route that changes a setting or a state. Those are the routes whose declaration has an audit phrase. */
export const DECISIONS: Decisions = {
  ...OF_DEVICES,
  ...OF_POOLS,
  ...OF_MODELS,
  ...OF_ACCESS,
  ...OF_JOBS,
  ...OF_SCHEDULES,
  ...OF_DEPLOYMENTS,
  ...OF_BATCHES,
};

/** The audited routes that have no decision, by the reason. */
export const EXEMPT: Readonly<Record<string, readonly string[]>> = {
  'It acts once on a running attempt or opens a connection to it, and leaves no setting.': [
    'POST /api/jobs/:id/shards/:index/restart',
    'POST /api/jobs/:id/shards/:index/stop',
    'POST /api/jobs/:id/calls/:call/stop',
    'POST /api/jobs/:id/exec',
    'POST /api/jobs/:id/publish',
  ],
  'It has finished when it answers, and leaves no setting.': [
    'POST /api/jobs/:id/export',
    'POST /api/objects/verify',
    'POST /api/objects/sweep',
    'POST /api/models/preview',
  ],
  'It hides a report that ends with its coordinator anyway.': ['POST /api/models/pulls/:id/dismiss'],
  'It uploads a file. The decisions that name the file need it after each restart.': [
    'POST /api/objects',
    'PUT /api/objects/:sha256',
    'POST /api/objects/missing',
    'POST /api/objects/batch',
  ],
  'It submits a job as `retry` does, and needs a trial with captured files first.': ['POST /api/jobs/:id/repair'],
  'The grid loads and unloads replicas by demand at any time. The lasting decision is the setting `minReplicas`.': [
    'POST /api/models/:name/load',
    'POST /api/models/:name/unload',
  ],
  'Responses are kept only in memory, so a restart cannot bring one back.': ['DELETE /v1/responses/:id'],
  'It needs an OpenID provider, and stores its code or key as `POST /api/sign-in` does.': [
    'POST /api/sign-in/oidc',
    'POST /api/sign-in/oidc/cli',
    'POST /api/sign-in/cli',
  ],
};
