import { readFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { MAX_QUEUED, MAX_QUEUED_BYTES } from '#actors/deployment/mailboxes.ts';
import { MAX_TENANT_SECRETS } from '#actors/services/secrets/secret-vault.ts';
import { MAX_CONNECTIONS } from '#agent/network/proxy.ts';
import { MAX_REQUEST_BYTES } from '#bin/machine/system/serve-control.ts';
import { MAX_SHARED_FOLDERS } from '#contract/agent/access-order.ts';
import { LOG_HEAD_BYTES, LOG_TAIL_BYTES } from '#contract/agent/attempt-report.ts';
import { CLI_CODE_TRIES } from '#contract/api/cli-sign-in.ts';
import { MAX_APPENDED_SHARDS, MAX_INLINE_INPUT_BYTES, MAX_OPEN_CALLS, MAX_UNFINISHED_SHARDS } from '#contract/api/open-jobs.ts';
import { MAX_SECRET_BYTES } from '#contract/api/secrets.ts';
import {
  MAX_ID_LENGTH,
  MAX_MAILBOX,
  MAX_OPEN_ASKS,
  MAX_STATE_BYTES,
  MAX_TIMERS,
  MAX_TURN_BYTES,
  MAX_TURN_EFFECTS,
  MAX_VALUE_BYTES,
} from '#contract/deployments/limits.ts';
import { MAX_CHANNELS } from '#contract/environments/environment-request.ts';
import { MAX_LOCK_LENGTH, MAX_NPM_DEPTH, MAX_NPM_MEMBERS, MAX_NPM_VALUES, MAX_PACKAGES } from '#contract/environments/packages.ts';
import { MAX_CHANGES } from '#contract/exec/workspace.ts';
import { GGUF_LIMITS } from '#contract/gguf/gguf-frame.ts';
import { MAX_IMAGE_BYTES, MAX_IMAGE_PIXELS, MAX_IMAGES } from '#contract/inference/chat-image.ts';
import { MAX_SCHEMA } from '#contract/inference/generation.ts';
import { MAX_STOPS } from '#contract/inference/sampling.ts';
import { MAX_TEXT_LENGTH } from '#contract/inference/token-fields.ts';
import { MAX_SCHEMA_DEPTH } from '#contract/inference/grammar/json-schema.ts';
import { MAX_PARSE_PATHS } from '#contract/inference/grammar/parse-paths.ts';
import { MAX_PATTERN_DEPTH, MAX_PATTERN_LENGTH } from '#contract/inference/grammar/pattern.ts';
import { MAX_HOST_PATTERNS } from '#contract/jobs/host-pattern.ts';
import { MAX_JOB_SECRETS, MAX_MOUNTS } from '#contract/jobs/job-access.ts';
import { MAX_JOBS } from '#contract/jobs/job-file.ts';
import { MAX_SCHEDULES } from '#contract/schedules/schedules.ts';
import { MAX_NEEDS } from '#contract/jobs/needs.ts';
import { MAX_WORKER_HEADER_BYTES } from '#contract/jobs/worker.ts';
import { MAX_KERNEL_BYTES } from '#contract/jobs/kernels/kernel-sources.ts';
import { MAX_PROGRAM_BYTES } from '#contract/jobs/native-program.ts';
import { MAX_SOURCE_FILES } from '#contract/jobs/job-sources.ts';
import { MAX_BUNDLES, MAX_CACHED_SHARDS, MAX_RUN_ARGUMENTS } from '#contract/jobs/process-fields.ts';
import { MAX_COLUMNS, MAX_ROW_BYTES, MAX_TABLE_BYTES } from '#contract/jobs/shard-table.ts';
import { MAX_INLINE_SHARDS, MAX_SHARDS, OBJECT_LIMIT, SINGLE_UPLOAD_LIMIT } from '#contract/primitives.ts';
import { MAX_MODULE_BYTES } from '#contract/wasm/wasm-module.ts';
import { MAX_JSON_DEPTH } from '#contract/json-depth.ts';
import { MAX_FIELD_BYTES } from '#gateway/dialects/openai/audio-form.ts';
import { FILE_LIMIT, MAX_BATCH_LINE_BYTES, MAX_BATCH_LINES } from '#contract/inference/batch-limits.ts';
import { MAX_PARTS } from '#gateway/dialects/openai/multipart.ts';
import { MAX_CHOICES_PER_REQUEST } from '#gateway/dialects/openai/schema-others.ts';
import { MAX_BUFFERED_BODY_BYTES, MAX_JSON_BYTES, MAX_UNAUTHENTICATED_BYTES } from '#gateway/http/limits.ts';
import { MAX_BYTES } from '#gateway/inference/request/final-check.ts';
import { MAX_STREAM_READERS } from '#gateway/inference/stream-routes.ts';
import { MAX_TABLES_PER_TENANT } from '#gateway/tables/table-route.ts';
import { MAX_UPLOADS, MAX_UPLOADS_PER_OWNER } from '#gateway/uploads/chunked-uploads.ts';
import { MAX_ENTRIES, MAX_TREE_BYTES } from '#runtime/environments/manifest.ts';
import { MAX_ARCHIVE_BYTES } from '#runtime/environments/write-archive.ts';
import { MAX_FILE_SET_ENTRIES } from '#runtime/files/file-set.ts';
import { MAX_JOB_FILE_BYTES } from '#sdk/client/pack-job.ts';
import { MAX_PACKAGE_FILE_BYTES } from '#sdk/client/pack/environment/package-files.ts';
import { MAX_ALIASES, MAX_EXPANDED_SIZE } from '#sdk/client/pack/read-job-file.ts';
import { MAX_LINE_BYTES } from '#sdk/client/pack/read-lines.ts';

const LIMITS = {
  'JSON request body': MAX_JSON_BYTES,
  'socket.io message': MAX_JSON_BYTES,
  'request body without a valid key': MAX_UNAUTHENTICATED_BYTES,
  'object: a module, an input or an output': OBJECT_LIMIT,
  'checkpoint, message of a persistent worker, or output for a merge': SINGLE_UPLOAD_LIMIT,
  'WebAssembly module': MAX_MODULE_BYTES,
  'native program': MAX_PROGRAM_BYTES,
  'GPU kernel': MAX_KERNEL_BYTES,
  'levels of a job file, or of a file that lists packages': MAX_JSON_DEPTH,
  'job file': MAX_JOB_FILE_BYTES,
  'job file with its YAML aliases expanded': MAX_EXPANDED_SIZE,
  'uses of a YAML anchor': MAX_ALIASES,
  'jobs in a job file': MAX_JOBS,
  'schedules of a tenant': MAX_SCHEDULES,
  'line of a CSV or JSONL file': MAX_LINE_BYTES,
  'shards of a job': MAX_SHARDS,
  'shards in one append to an open job': MAX_APPENDED_SHARDS,
  'inline input of an appended shard': MAX_INLINE_INPUT_BYTES,
  'unfinished shards of an open job': MAX_UNFINISHED_SHARDS,
  'concurrent calls or batches of a job with `durable` off; each uses one worker': MAX_OPEN_CALLS,
  'input objects listed in a spec': MAX_INLINE_SHARDS,
  'jobs that one job needs': MAX_NEEDS,
  "files of a job's sources": MAX_SOURCE_FILES,
  "changed files and folders in a session's working directory, or its home folder": MAX_CHANGES,
  'bundles of a job': MAX_BUNDLES,
  'arguments of a command': MAX_RUN_ARGUMENTS,
  'shard table': MAX_TABLE_BYTES,
  'row of a shard table': MAX_ROW_BYTES,
  'columns of a shard table': MAX_COLUMNS,
  "files in a bundle, or in a shard's outputs": MAX_FILE_SET_ENTRIES,
  "start of an attempt's stdout or stderr that is kept": LOG_HEAD_BYTES,
  "end of an attempt's stdout or stderr that is kept": LOG_TAIL_BYTES,
  'packages of an environment, from conda and from pip each': MAX_PACKAGES,
  'conda channels of an environment': MAX_CHANNELS,
  'file that lists packages': MAX_PACKAGE_FILE_BYTES,
  'lock of an environment, or the packages of an npm lockfile': MAX_LOCK_LENGTH,
  'levels of JSON in the npm part of an environment': MAX_NPM_DEPTH,
  'values in the npm part of an environment': MAX_NPM_VALUES,
  'entries of one list or object in that part': MAX_NPM_MEMBERS,
  'files, folders and links of an environment': MAX_ENTRIES,
  'files of an environment, together': MAX_TREE_BYTES,
  'compressed archive of an environment': MAX_ARCHIVE_BYTES,
  'shards of a job with `--cache`': MAX_CACHED_SHARDS,
  'hosts of a job, a tenant or an agent': MAX_HOST_PATTERNS,
  'shared folders of a job': MAX_MOUNTS,
  'shared folders of an agent': MAX_SHARED_FOLDERS,
  "request to the Debian package's control socket": MAX_REQUEST_BYTES,
  'value of a secret': MAX_SECRET_BYTES,
  'secrets of a job': MAX_JOB_SECRETS,
  'secrets of a tenant': MAX_TENANT_SECRETS,
  'model file': OBJECT_LIMIT,
  "header of a persistent worker's message": MAX_WORKER_HEADER_BYTES,
  'state of a deployed entity': MAX_STATE_BYTES,
  'payload, streamed part or reply of a deployed entity, encoded': MAX_VALUE_BYTES,
  "characters of an entity's id": MAX_ID_LENGTH,
  'messages and timers of one turn': MAX_TURN_EFFECTS,
  'payloads of one turn, together': MAX_TURN_BYTES,
  'messages in the mailbox of a deployed entity': MAX_MAILBOX,
  'timers of a deployed entity': MAX_TIMERS,
  'messages in all mailboxes of a deployment': MAX_QUEUED,
  'payloads of those messages, together': MAX_QUEUED_BYTES,
  'open asks of one turn': MAX_OPEN_ASKS,
  'tables of results that a coordinator builds for a tenant at a time': MAX_TABLES_PER_TENANT,
  'parts of a form, as for a transcription': MAX_PARTS,
  'text field of a transcription form': MAX_FIELD_BYTES,
  'GGUF header': GGUF_LIMITS.headerBytes,
  'upload to `/v1/files`': FILE_LIMIT,
  'lines of a batch': MAX_BATCH_LINES,
  'line of a batch': MAX_BATCH_LINE_BYTES,
  'completion request, as the model receives it': MAX_BYTES,
  'characters of a message, prompt or document': MAX_TEXT_LENGTH,
  'images of a request': MAX_IMAGES,
  'image files of a request, together': MAX_IMAGE_BYTES,
  "pixels of a request's images, together": MAX_IMAGE_PIXELS,
  'choices of a text completion, over all prompts': MAX_CHOICES_PER_REQUEST,
  'stop sequences': MAX_STOPS,
  'characters of a JSON schema': MAX_SCHEMA,
  "characters of a schema's `pattern`": MAX_PATTERN_LENGTH,
  'simultaneous parse paths of a schema': MAX_PARSE_PATHS,
  'levels of JSON in a body, a socket.io message or a batch line': MAX_JSON_DEPTH,
  'levels of a JSON schema': MAX_SCHEMA_DEPTH,
  "groups of a schema's `pattern`": MAX_PATTERN_DEPTH,
  'large request bodies in progress on one coordinator': MAX_BUFFERED_BODY_BYTES,
  'chunked uploads in progress on one coordinator; one above 113 GiB counts more': MAX_UPLOADS,
  'those of one tenant, or of its devices': MAX_UPLOADS_PER_OWNER,
  'connections that read one kept stream': MAX_STREAM_READERS,
  'connections of an attempt, direct or through its proxy, and their requests in progress': MAX_CONNECTIONS,
  'codes that `login --sso` may present after one approval': CLI_CODE_TRIES,
};
const UNITS = ['', 'KiB', 'MiB', 'GiB', 'TiB'];

it('docs/reference/limits.md states the limits that the code has', () => {
  const page = readFileSync(path.join(import.meta.dirname, '../../docs/reference/limits.md'), 'utf8');
  const rows = [...page.matchAll(/^\| (.+?) \| (\d[\d,]*) ?(\w*) \|/gm)];
  const stated = rows.map(([, what, number = '', unit = '']) => [what, Number(number.replaceAll(',', '')) * 1024 ** UNITS.indexOf(unit)]);
  expect(Object.fromEntries(stated)).toEqual(LIMITS);
});
