import { z } from 'zod';

import type { ActorDetail, ActorSummary, ActorTree } from '../api/actor-summary.ts';
import { GridHistory } from '../api/history.ts';
import { ADMINS, AUDITORS, json, NO_KEY, type Routes, VIEWERS } from './route.ts';

const ActorPath = z.object({ path: z.string().min(1).max(1_000) });
const ActorFilter = z.strictObject({ kind: z.string().max(1_000).optional(), find: z.string().max(1_000).optional() });
const HistoryQuery = z.strictObject({ span: z.enum(['hour', 'day', 'month']).default('hour') });

export const MONITORING_ROUTES = {
  'GET /healthz': { id: 'getHealth', summary: 'Check that the process is running', roles: NO_KEY },
  'GET /readyz': { id: 'getReadiness', summary: 'Check that the coordinator can work; 503 names what is missing', roles: NO_KEY },
  'GET /api/history': {
    id: 'getHistory',
    summary: 'Get capacity, queue, tokens and failures over an hour, a day or a month',
    roles: VIEWERS,
    query: HistoryQuery,
    response: GridHistory,
  },
  'GET /metrics': { id: 'getMetrics', summary: 'Get metrics in Prometheus’ text format', roles: AUDITORS, response: ['text/plain'] },
  'GET /api/actors': { id: 'listActors', summary: 'Get the actor tree of this coordinator', roles: ADMINS, response: json<ActorTree>() },
  'GET /api/actors/summary': {
    id: 'summarizeActors',
    summary: 'Get the actor tree by kind, and the recent crashes',
    roles: ADMINS,
    query: ActorFilter,
    response: json<ActorSummary>(),
  },
  'GET /api/actors/examine': {
    id: 'examineActor',
    summary: 'Get the state of an actor',
    roles: ADMINS,
    query: ActorPath,
    response: json<ActorDetail>(),
  },
  'GET /api/openapi.json': { id: 'getOpenApi', summary: 'Get the OpenAPI description of these routes', roles: NO_KEY },
} satisfies Routes;
