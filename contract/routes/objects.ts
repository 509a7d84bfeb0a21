import { z } from 'zod';

import type { VerifyReport } from '../api/upkeep/object-faults.ts';
import { SweepOrder, type SweepReport } from '../api/upkeep/sweep-report.ts';
import { UnusedObjects } from '../data/storage.ts';
import { MAX_ASKED_OBJECTS, type ObjectOffer, UploadQuery } from '../data/uploads.ts';
import { ObjectRef, Sha256, SINGLE_UPLOAD_LIMIT } from '../primitives.ts';
import { ADMINS, BINARY, json, NO_KEY, type Routes, SUBMITTERS } from './route.ts';

const VerifyOrder = z.strictObject({ quarantine: z.boolean().default(false) });
const ByHash = z.object({ sha256: Sha256 });
const UploadSize = z.object({ size: z.coerce.number().int().min(0).max(SINGLE_UPLOAD_LIMIT) });
const UPLOAD =
  'Returns `{ state: "present" }`, or `{ state: "missing", put: { method, url, headers } }`: the request that uploads the bytes. ' +
  'Above 4 MiB, `chunked` is the URL of an upload in chunks, and above 4 GiB there is no `put`.';
const CHUNKED = {
  description: 'Use the URL in `chunked`. docs/reference/file-formats.md describes the requests.',
  params: ByHash,
  query: UploadQuery,
};
const BATCH = {
  description: 'docs/reference/file-formats.md describes a batch.',
  upload: { [BINARY]: {} },
  response: z.object({ objects: z.number() }),
  streamed: true,
} as const;
const SIGNED = { wildcard: 'path', description: 'Use the signed URL as it was issued. This route does not exist on a grid with S3.' };

export const OBJECT_ROUTES = {
  'POST /api/objects': {
    id: 'createUpload',
    summary: 'Get a signed request that uploads a file',
    roles: SUBMITTERS,
    description: UPLOAD,
    body: ObjectRef,
    response: json<ObjectOffer>(),
    audit: ['jobs', 'start/started the upload of the file {hash}', 'step'],
  },
  'PUT /api/objects/:sha256': {
    id: 'uploadObject',
    summary: 'Upload a file through the coordinator',
    roles: SUBMITTERS,
    params: ByHash,
    query: UploadSize,
    upload: { [BINARY]: {} },
    response: ObjectRef,
    streamed: true,
    description: 'Unlike a signed request, it works in a browser, and writes to S3 only once.',
    audit: ['jobs', 'upload/uploaded the file {hash}', 'step'],
  },
  'POST /api/objects/missing': {
    id: 'findMissingObjects',
    summary: 'Find the files that have to be uploaded',
    roles: SUBMITTERS,
    body: z.strictObject({ objects: z.array(ObjectRef).max(MAX_ASKED_OBJECTS) }),
    response: z.object({ missing: z.array(Sha256) }),
    audit: ['jobs', 'start/started an upload', 'step'],
  },
  'POST /api/objects/batch': {
    id: 'uploadBatch',
    summary: 'Upload small files in one request',
    roles: SUBMITTERS,
    ...BATCH,
    audit: ['jobs', 'upload/uploaded a batch of files', 'step'],
  },
  'PUT /uploads/:sha256/batch': {
    id: 'putOutputBatch',
    summary: 'Upload an agent’s small outputs to a signed URL',
    roles: NO_KEY,
    params: ByHash,
    query: UploadQuery.pick({ token: true }),
    ...BATCH,
    audit: false,
  },
  'PUT /objects/outputs/:sha256': {
    id: 'putOutput',
    summary: 'Upload an agent’s output to a signed URL',
    roles: NO_KEY,
    params: ByHash,
    query: UploadQuery.pick({ token: true }),
    upload: { [BINARY]: {} },
    response: ObjectRef,
    streamed: true,
    audit: false,
  },
  'POST /uploads/:sha256': {
    id: 'startChunkedUpload',
    summary: 'Start an upload in chunks, with their list',
    roles: NO_KEY,
    ...CHUNKED,
    upload: { [BINARY]: {} },
    streamed: true,
    audit: false,
  },
  'PUT /uploads/:sha256': {
    id: 'putChunks',
    summary: 'Send the bytes that an upload in chunks wants',
    roles: NO_KEY,
    ...CHUNKED,
    upload: { [BINARY]: {} },
    streamed: true,
    audit: false,
  },
  'GET /uploads/:sha256': {
    id: 'getChunkedUpload',
    summary: 'Wait for the next state of an upload in chunks',
    roles: NO_KEY,
    ...CHUNKED,
    streamed: true,
  },
  'PUT /objects/*': {
    id: 'putObject',
    summary: 'Upload to a signed URL',
    roles: NO_KEY,
    ...SIGNED,
    upload: { [BINARY]: {} },
    response: [],
    streamed: true,
    audit: false,
  },
  'GET /objects/*': {
    id: 'getObject',
    summary: 'Download from a signed URL',
    roles: NO_KEY,
    ...SIGNED,
    response: [BINARY],
    streamed: true,
  },
  'POST /api/objects/verify': {
    id: 'verifyObjects',
    summary: 'Check the hashes of all stored objects',
    roles: ADMINS,
    body: VerifyOrder,
    response: json<VerifyReport>(),
    audit: ['settings', 'verify/verified the stored objects'],
  },
  'GET /api/objects/unused': {
    id: 'measureUnusedObjects',
    summary: 'Get the size of the stored objects that nothing uses',
    roles: ADMINS,
    response: UnusedObjects,
  },
  'POST /api/objects/sweep': {
    id: 'sweepObjects',
    summary: 'Delete expired work and unreferenced objects',
    roles: ADMINS,
    body: SweepOrder,
    response: json<SweepReport>(),
    audit: ['settings', 'run/ran the retention sweep'],
  },
} satisfies Routes;
