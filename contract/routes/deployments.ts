import { z } from 'zod';

import {
  CallOutcomes,
  CallReply,
  Calls,
  DeploymentDetail,
  DeploymentLimits,
  DeploymentLogs,
  DeploymentName,
  DeploymentSummary,
  EntityDetail,
  EntitySummary,
  InheritedOptions,
  LimitsChange,
  NewVersion,
  OneCall,
  Retried,
  Rollback,
  SetAsideMessage,
} from '../api/deployments.ts';
import { MAX_ID_LENGTH } from '../deployments/limits.ts';
import { Name } from '../deployments/turns.ts';
import { OfTenant, PageSize } from './parameters.ts';
import { ADMINS, json, type Routes, SUBMITTERS, VIEWERS } from './route.ts';

const Position = z.coerce.number().int().min(0).max(Number.MAX_SAFE_INTEGER);
const ByName = z.object({ name: DeploymentName });
const ByEntity = ByName.extend({ kind: Name, id: Name });
const ByMessage = ByEntity.extend({ message: Name });
const ByNumber = ByName.extend({ number: Position });
const After = OfTenant.extend({ after: Position.optional() });
/** With `kind` and `id`, only the lines of that entity. */
const LogQuery = After.extend({ kind: Name.optional(), id: Name.optional() });
const Listing = OfTenant.extend({
  kind: Name.optional(),
  /** Only ids that begin with this. */
  prefix: z
    .string()
    .max(MAX_ID_LENGTH)
    .regex(/^\P{Cc}*$/u, 'expected no control characters')
    .optional(),
  /** The last entity of the previous page. */
  afterKind: Name.optional(),
  afterId: Name.optional(),
  limit: PageSize,
});

/** `audit` has the category of the audit log's entry and its phrase, whose verb is given as `infinitive/past`. */
export const DEPLOYMENT_ROUTES = {
  'GET /api/deployments': {
    id: 'listDeployments',
    summary: 'List deployments',
    roles: VIEWERS,
    query: OfTenant,
    response: z.array(DeploymentSummary),
  },
  'PUT /api/deployments/:name': {
    id: 'deploy',
    summary: 'Add a version, which takes over once a machine has loaded it',
    roles: SUBMITTERS,
    params: ByName,
    query: OfTenant,
    body: NewVersion,
    response: DeploymentSummary,
    bodyError: 'BAD_SPEC',
    description: 'The spec is that of the job of a worker. `corpgrid deploy` and the SDK pack it.',
    audit: ['jobs', 'deploy/deployed a version of {target}'],
  },
  'GET /api/deployments/:name': {
    id: 'getDeployment',
    summary: 'Get the versions, workers and counts of a deployment',
    roles: VIEWERS,
    params: ByName,
    query: OfTenant,
    response: DeploymentDetail,
  },
  'GET /api/deployments/:name/options': {
    id: 'getDeploymentOptions',
    summary: 'Get the options that the next version inherits',
    roles: SUBMITTERS,
    params: ByName,
    query: OfTenant,
    response: InheritedOptions,
    clients: 'same level',
  },
  'DELETE /api/deployments/:name': {
    id: 'deleteDeployment',
    summary: 'Delete a deployment with all its entities',
    roles: SUBMITTERS,
    params: ByName,
    query: OfTenant,
    response: json<{ tenant: string; name: string }>(),
    audit: ['jobs', 'delete/deleted the deployment {target}'],
  },
  'POST /api/deployments/:name/rollback': {
    id: 'rollBackDeployment',
    summary: 'Add a copy of an earlier version',
    roles: SUBMITTERS,
    params: ByName,
    query: OfTenant,
    body: Rollback,
    response: DeploymentSummary,
    audit: ['jobs', 'roll/rolled back the deployment {target}'],
  },
  // `usesCachedKey` is safe here: the deployment checks the API key again in the database query that admits the call.
  'POST /api/deployments/:name/:kind/:id/:message': {
    id: 'callEntity',
    summary: 'Send a message to an entity, and get its reply',
    roles: SUBMITTERS,
    query: OfTenant,
    params: ByMessage,
    body: OneCall,
    response: CallReply,
    usesCachedKey: true,
    audit: false,
    description:
      'Calls of an entity with the same `Idempotency-Key` header take effect once within a day. With `Accept: text/event-stream`, the response has the parts that the handler streams. See docs/programs/durable-actors.md.',
  },
  'POST /api/deployments/:name/:kind/:id': {
    id: 'callEntityInOrder',
    summary: 'Send several messages to an entity, in order',
    roles: SUBMITTERS,
    params: ByEntity,
    query: OfTenant,
    body: Calls,
    response: CallOutcomes,
    usesCachedKey: true,
    audit: false,
    description: 'The response has the outcomes of the first calls. Send the others again with their keys.',
  },
  'GET /api/deployments/:name/entities': {
    id: 'listEntities',
    summary: 'List the entities of a deployment by kind and id',
    roles: VIEWERS,
    params: ByName,
    query: Listing,
    response: z.array(EntitySummary),
  },
  'GET /api/deployments/:name/entities/:kind/:id': {
    id: 'getEntity',
    summary: 'Get the state, mailbox, timers and last crash of an entity',
    roles: VIEWERS,
    params: ByEntity,
    query: OfTenant,
    response: EntityDetail,
  },
  'GET /api/deployments/:name/entities/:kind/:id/watch': {
    id: 'watchEntity',
    summary: 'Stream the committed state of an entity, and each newer version',
    roles: VIEWERS,
    params: ByEntity,
    query: OfTenant.extend({ format: z.enum(['json', 'encoded']).default('json') }),
    response: ['text/event-stream'],
    description: 'A slow client skips versions, and `Last-Event-ID` continues a stream. The format `encoded` is that of the SDK.',
  },
  'DELETE /api/deployments/:name/entities/:kind/:id': {
    id: 'deleteEntity',
    summary: 'Delete the state, messages and timers of an entity',
    roles: SUBMITTERS,
    params: ByEntity,
    query: OfTenant,
    response: json<{ kind: string; id: string }>(),
    audit: ['jobs', 'delete/deleted an entity of the deployment {target}'],
  },
  'GET /api/deployments/:name/logs': {
    id: 'getDeploymentLogs',
    summary: 'Read what the entities have printed',
    roles: VIEWERS,
    params: ByName,
    query: LogQuery,
    response: DeploymentLogs,
  },
  'GET /api/deployments/:name/set-aside': {
    id: 'listSetAside',
    summary: 'List the messages that kept crashing their entities',
    roles: VIEWERS,
    params: ByName,
    query: After,
    response: z.array(SetAsideMessage),
  },
  'PUT /api/deployments/:name/limits': {
    id: 'setDeploymentLimits',
    summary: 'Change the limits on its entities and their bytes',
    roles: ADMINS,
    params: ByName,
    query: OfTenant,
    body: LimitsChange,
    response: DeploymentLimits,
    audit: ['jobs', 'set/set the limits of the deployment {target}'],
  },
  'PUT /api/deployments/:name/retry': {
    id: 'retryAllSetAside',
    summary: 'Queue all messages that were set aside again',
    roles: SUBMITTERS,
    params: ByName,
    query: OfTenant,
    response: Retried,
    audit: ['jobs', 'retry/retried the messages that were set aside in the deployment {target}'],
  },
  'PUT /api/deployments/:name/retry/:number': {
    id: 'retrySetAside',
    summary: 'Queue one such message again',
    roles: SUBMITTERS,
    query: OfTenant.extend({ force: z.literal('true').optional() }),
    params: ByNumber,
    response: json<{ number: number }>(),
    audit: ['jobs', 'retry/retried a message of the deployment {target}'],
  },
  'DELETE /api/deployments/:name/set-aside/:number': {
    id: 'discardSetAside',
    summary: 'Delete such a message, or a tell that is being retried',
    roles: SUBMITTERS,
    query: OfTenant,
    params: ByNumber,
    response: json<{ number: number }>(),
    audit: ['jobs', 'delete/deleted a message of the deployment {target}'],
  },
} satisfies Routes;
