import { z } from 'zod';

import { ShardDetail } from '../api/live.ts';
import type { OutputFilesPage } from '../data/output-files.ts';
import { MAX_SHARD_REPORTS, type ShardReport } from '../api/shard-reports.ts';
import { WhyPending } from '../jobs/why-pending.ts';
import { MAX_SHARDS } from '../primitives.ts';
import { ByJob, ByShard } from './parameters.ts';
import { BINARY, json, type Routes, VIEWERS } from './route.ts';

/** Which object of a result is meant. Default: its output. */
const Part = z.enum(['output', 'attachment']).optional();

export const ShardPage = z.object({
  from: z.coerce
    .number()
    .int()
    .min(0)
    .max(MAX_SHARDS + 1)
    .default(0),
  limit: z.coerce.number().int().min(1).max(MAX_SHARD_REPORTS).default(MAX_SHARD_REPORTS),
});

/** The states and outputs of a job's shards. */
export const SHARD_ROUTES = {
  'GET /api/jobs/:id/shards': {
    id: 'listShards',
    summary: 'List the input, state and outcome of shards',
    roles: VIEWERS,
    params: ByJob,
    query: ShardPage.extend({
      saved: z.enum(['true', 'false']).optional().describe('`false` omits the last saved files of a session, which take time to join'),
    }),
    response: json<ShardReport[]>(),
  },
  'GET /api/jobs/:id/shards/:index': {
    id: 'getShard',
    summary: 'Get the attempts and votes of a shard',
    roles: VIEWERS,
    params: ByShard,
    response: ShardDetail,
  },
  'GET /api/jobs/:id/shards/:index/why': {
    id: 'explainShard',
    summary: 'Explain why a shard is waiting',
    roles: VIEWERS,
    params: ByShard,
    response: WhyPending,
  },
  'GET /api/jobs/:id/shards/:index/chunks': {
    id: 'getOutputChunks',
    summary: 'Download the chunk list of a shard’s large output',
    roles: VIEWERS,
    jobUse: 'results',
    params: ByShard,
    query: z.object({ part: Part }),
    response: [BINARY],
  },
  'GET /api/jobs/:id/shards/:index/attachment': {
    id: 'getAttachment',
    summary: 'Download the attachment of a shard: its changed files, or its stdout beside declared outputs',
    roles: VIEWERS,
    jobUse: 'results',
    description: 'With `checked=false`, the coordinator leaves the check of the SHA-256 to the client.',
    params: ByShard,
    query: z.object({ checked: z.enum(['true', 'false']).optional() }),
    response: [BINARY],
  },
  'GET /api/jobs/:id/shards/:index/failed-files': {
    id: 'getFailedFiles',
    summary: 'Download the declared outputs that a failed shard left, as a file set',
    roles: VIEWERS,
    jobUse: 'results',
    params: ByShard,
    response: [BINARY],
  },
  'GET /api/jobs/:id/shards/:index/output': {
    id: 'getOutput',
    summary: 'Download the output of a shard',
    roles: VIEWERS,
    jobUse: 'results',
    description: 'With `checked=false`, the coordinator leaves the check of the SHA-256 to the client.',
    params: ByShard,
    query: z.object({ checked: z.enum(['true', 'false']).optional() }),
    response: [BINARY],
  },
  'GET /api/jobs/:id/output-files': {
    id: 'listOutputFiles',
    summary: 'List the names and sizes of the output files of shards',
    roles: VIEWERS,
    jobUse: 'results',
    description: '`limit` is the most shards. A page may end earlier, so continue with `from` set to its `next` until that is null.',
    params: ByJob,
    query: ShardPage.extend({ stdout: z.enum(['true', 'false']).optional().describe('Also lists the stdout beside declared outputs.') }),
    response: json<OutputFilesPage>(),
  },
  'GET /api/jobs/:id/output-batch': {
    id: 'getOutputBatch',
    summary: 'Download the small outputs of several shards',
    roles: VIEWERS,
    jobUse: 'results',
    description:
      'The client checks the hashes, and requests what is absent or wrong alone. docs/reference/file-formats.md describes a batch.',
    params: ByJob,
    query: z.strictObject({
      shards: z.string().regex(/^\d{1,7}(,\d{1,7}){0,255}$/, 'expected 1 to 256 indexes, separated by commas'),
      part: Part,
    }),
    response: [BINARY],
  },
} satisfies Routes;
