import { z } from 'zod';

import { ErasureDetail, ErasureQuery, ErasureSummary } from '../api/erasures.ts';
import { ByJob } from './parameters.ts';
import { type Routes, SUBMITTERS, VIEWERS } from './route.ts';

export const ERASURE_ROUTES = {
  'POST /api/jobs/:id/erase': {
    id: 'eraseJob',
    summary: 'Erase the data of a job that has ended from its devices, and keep the job',
    roles: SUBMITTERS,
    params: ByJob,
    response: ErasureDetail,
    audit: ['jobs', 'order/ordered the erasure of the job {job} from its devices'],
  },
  'GET /api/erasures': {
    id: 'listErasures',
    summary: 'List erasures, newest first',
    roles: VIEWERS,
    query: ErasureQuery,
    response: z.array(ErasureSummary),
  },
  'GET /api/erasures/:id': {
    id: 'getErasure',
    summary: 'Get the devices of an erasure, and which have confirmed',
    roles: VIEWERS,
    params: ByJob,
    response: ErasureDetail,
    description: 'The erasure of a job has the id of the job.',
  },
} satisfies Routes;
