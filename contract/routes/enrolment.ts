import { z } from 'zod';

import { type EngineReply, EngineRequest, Sha512 } from '../agent/engine-request.ts';
import { EnrolReply, EnrolRequest } from '../agent/enrolment.ts';
import type { CliSource, GridPins, JoinScripts } from '../agent/join-line.ts';
import { ROLES, type TokenSummary } from '../api/access.ts';
import { PoolNames } from '../pools/pool-names.ts';
import { Label } from '../primitives.ts';
import { RotateRequest } from '../receipts/former-keys.ts';
import { ById } from './parameters.ts';
import { ADMINS, BINARY, json, NO_KEY, type Routes } from './route.ts';

const NewToken = z.strictObject({
  name: Label.default('a machine'),
  uses: z.number().int().min(1).max(10_000).default(1),
  ttlSeconds: z
    .number()
    .int()
    .min(60)
    .max(30 * 86_400)
    .default(86_400),
  owner: Label.optional(),
  temporary: Label.optional().describe('Makes the devices temporary, and names their source. All devices of a source have one vote.'),
  trusted: z.boolean().default(false),
  pools: PoolNames.optional(),
});
const ByName = z.object({ name: z.string() });
const ByHash = z.object({ sha512: Sha512 });

export interface CreatedToken extends GridPins {
  readonly token: string;
  /** The principal of the devices that enrol with this token. */
  readonly principal: string;
  readonly gridKey: string;
  readonly expiresAt: number;
  /** The token expires earlier than requested, with the `login --sso` that created it. */
  readonly shortened?: true;
}

/** `audit` has the category of the audit log's entry and its phrase, whose verb is given as `infinitive/past`. */
export const ENROLMENT_ROUTES = {
  'POST /api/tokens': {
    id: 'createToken',
    summary: 'Create an enrolment token',
    roles: ADMINS,
    body: NewToken,
    status: 201,
    response: json<CreatedToken>(),
    takesIdempotencyKey: true,
    audit: ['access', 'create/created the enrolment token {created}'],
  },
  'GET /api/tokens': { id: 'listTokens', summary: 'List the valid enrolment tokens', roles: ADMINS, response: json<TokenSummary[]>() },
  'POST /api/tokens/:id/revoke': {
    id: 'revokeToken',
    summary: 'Revoke an enrolment token',
    roles: ADMINS,
    params: ById,
    audit: ['access', 'revoke/revoked the enrolment token {created}'],
  },
  'POST /api/enrol': {
    id: 'enrolDevice',
    summary: 'Enrol a device with a token',
    roles: NO_KEY,
    body: EnrolRequest,
    response: EnrolReply,
    audit: ['devices', 'join/joined the grid as the device {device}'],
  },
  'POST /api/rotate': {
    id: 'rotateDeviceKey',
    summary: 'Replace the key of a device; both keys sign the request',
    roles: NO_KEY,
    body: RotateRequest,
    audit: ['devices', 'replace/replaced the key of the device {device}'],
  },
  'GET /api/join': { id: 'getJoinHashes', summary: 'Get the SHA-256 of each join script', roles: ADMINS, response: json<JoinScripts>() },
  'GET /join/join.sh': { id: 'getJoinScript', summary: 'Download the join script for sh', roles: NO_KEY, response: ['text/plain'] },
  'GET /join/join.ps1': {
    id: 'getPowerShellJoinScript',
    summary: 'Download the join script for PowerShell',
    roles: NO_KEY,
    response: ['text/plain'],
  },
  'GET /api/cli': {
    id: 'getCliSource',
    summary: 'Get what a login line contains: the SHA-256 of each script, the grid’s public key, its pin and a download token',
    roles: ROLES,
    response: json<CliSource>(),
    clients: 'any level',
  },
  'GET /api/cli/files/:name': {
    id: 'getCliFile',
    summary: 'Download the CLI, which is the agent’s package, or Node',
    roles: ROLES,
    params: ByName,
    response: [BINARY],
    acceptsToken: true,
    clients: 'any level',
  },
  'GET /join/files/:name': {
    id: 'getJoinFile',
    summary: 'Download the agent or Node, with an enrolment token as the bearer token',
    roles: NO_KEY,
    params: ByName,
    response: [BINARY],
  },
  'POST /join/packages': {
    id: 'preparePackages',
    summary: 'Have the packages of an engine cached; a device signs the request',
    roles: NO_KEY,
    body: EngineRequest,
    response: json<EngineReply>(),
    audit: false,
  },
  'GET /python/:name': {
    id: 'getPythonWheel',
    summary: 'Download the wheel of the Python client',
    roles: NO_KEY,
    params: ByName,
    response: [BINARY],
  },
  'GET /join/packages/:sha512': {
    id: 'getPackage',
    summary: 'Download a cached package',
    roles: NO_KEY,
    params: ByHash,
    response: [BINARY],
  },
} satisfies Routes;
