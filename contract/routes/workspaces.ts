import { z } from 'zod';

import { JobSummary } from '../api/live.ts';
import { ProjectId, type SessionChanges } from '../exec/workspace.ts';
import { ByJob, ByShard } from './parameters.ts';
import { BINARY, json, type Routes, SUBMITTERS, VIEWERS } from './route.ts';

/** The saved work of sessions. */
export const WORKSPACE_ROUTES = {
  'GET /api/last-session': {
    id: 'getLastSession',
    summary: 'Find your last session in a folder',
    roles: SUBMITTERS,
    query: z.object({ project: ProjectId }),
    response: z.object({ job: JobSummary.nullable() }),
  },
  'GET /api/jobs/:id/changes': {
    id: 'listSessionChanges',
    summary: 'List the changes of an ended session',
    roles: VIEWERS,
    jobUse: 'results',
    params: ByJob,
    response: json<SessionChanges>(),
  },
  'GET /api/jobs/:id/changes/:index': {
    id: 'getSessionPart',
    summary: 'Download a part of those changes',
    roles: VIEWERS,
    jobUse: 'results',
    params: ByShard,
    response: [BINARY],
  },
} satisfies Routes;
