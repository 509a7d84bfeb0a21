import { z } from 'zod';

import { EnrolReply } from '#contract/agent/enrolment.ts';
import type { Role } from '#contract/api/access.ts';
import { ClusterReport } from '#contract/api/cluster-report.ts';
import { EnvironmentSummary } from '#contract/api/environments.ts';
import { DeviceSummary, DeviceTrust, JobSummary, ProblemJson, ShardDetail } from '#contract/api/live.ts';
import { PoolSummary } from '#contract/api/pools.ts';
import { Submission } from '#contract/jobs/job-spec.ts';
import { WhyPending } from '#contract/jobs/why-pending.ts';
import { AnswerReceipt } from '#contract/receipts/answer-receipt.ts';
import { SignedKeyList } from '#contract/receipts/former-keys.ts';
import { LogGrowth, SignedHead } from '#contract/receipts/manifest-log.ts';
import { Receipt } from '#contract/receipts/receipt.ts';
import { JSON_TYPE, type Route } from '#contract/routes/route.ts';

import { ROUTES } from '../access/actions.ts';
import { DIALECT_ROUTES } from '../dialects/declarations.ts';

export interface DescribedRoute extends Route {
  /** As it is declared: `GET /api/jobs/:id`. */
  readonly route: string;
  readonly method: string;
  /** As OpenAPI names it: `/api/jobs/{id}`. */
  readonly path: string;
  readonly tag: string;
}

/** `strict`: a request whose unknown fields are refused. `lenient`: they are ignored. `response`: a newer coordinator may add fields. */
type Use = 'strict' | 'lenient' | 'response';
type Components = Record<string, object>;

const COMPONENTS = '#/components/schemas/';
/** The schemas that get a name of their own in the document. Other bodies are named after their operation. */
const NAMED_SCHEMAS = {
  AnswerReceipt,
  ClusterReport,
  DeviceSummary,
  DeviceTrust,
  EnrolReply,
  EnvironmentSummary,
  JobSummary,
  LogGrowth,
  PoolSummary,
  Receipt,
  ShardDetail,
  SignedHead,
  SignedKeyList,
  Submission,
  WhyPending,
};
const NAMES = new Map<unknown, string>(Object.entries({ ...NAMED_SCHEMAS, Problem: ProblemJson }).map(([name, schema]) => [schema, name]));

/** Every HTTP route of the gateway except the web UI. The access tests compare this list with the registered routes. */
export function describedRoutes(): DescribedRoute[] {
  return Array.from(ROUTES, ([route, declared]) => {
    const [method = '', pattern = ''] = route.split(' ');
    return { ...declared, route, method, path: pattern.replaceAll(/:(\w+)/g, '{$1}').replace('*', `{${declared.wildcard}}`) };
  });
}

/** The routes that the manual and the OpenAPI document list. */
export function documentedRoutes(): DescribedRoute[] {
  return describedRoutes().filter(({ clients }) => clients !== 'same level');
}

/** The routes that a key with this role may use. */
export function actionsOf(role: Role): string[] {
  return describedRoutes().flatMap(({ route, roles }) => (roles?.includes(role) === true ? [route] : []));
}

/** The OpenAPI 3.1 document. */
export function openApiDocument(version: string): object {
  const schemas: Components = {};
  const paths: Record<string, Record<string, object>> = {};
  const routes = documentedRoutes();
  for (const route of routes) (paths[route.path] ??= {})[route.method.toLowerCase()] = operationObject(route, schemas);
  return {
    openapi: '3.1.0',
    info: { title: 'CorpGrid', version, description: 'Sizes are in bytes. Outside the model APIs, times are in milliseconds since 1970.' },
    tags: [...new Set(routes.map(({ tag }) => tag))].map((name) => ({ name })),
    security: [{ bearer: [] }, { apiKey: [] }],
    paths,
    components: {
      securitySchemes: { bearer: { type: 'http', scheme: 'bearer' }, apiKey: { type: 'apiKey', in: 'header', name: 'x-api-key' } },
      schemas,
    },
  };
}

function operationObject(route: DescribedRoute, schemas: Components): object {
  const { id, tag, summary, description, roles, body, upload, status = 200, response = [JSON_TYPE] } = route;
  const isModelApi = tag in DIALECT_ROUTES;
  const json = (schema: z.ZodType, suffix: string, use: Use): object => ({
    [JSON_TYPE]: { schema: reference(schema, `${id.charAt(0).toUpperCase()}${id.slice(1)}${suffix}`, use, schemas) },
  });
  const success =
    response instanceof z.ZodType ? json(response, 'Response', 'response') : Object.fromEntries(response.map((type) => [type, {}]));
  return {
    operationId: id,
    tags: [tag],
    summary,
    description: [description, roles === null ? 'Takes no API key.' : `Roles: ${roles.join(', ')}.`].filter(Boolean).join('\n\n'),
    ...(roles === null && { security: [] }),
    parameters: parametersOf(route),
    ...(body && {
      requestBody: { required: !z.safeParse(body, {}).success, content: json(body, 'Request', isModelApi ? 'lenient' : 'strict') },
    }),
    ...(upload && {
      requestBody: { required: true, content: Object.fromEntries(Object.entries(upload).map(([type, schema]) => [type, { schema }])) },
    }),
    responses: {
      [status]: { description: 'Success.', content: success },
      default: isModelApi
        ? { description: 'An error, in the format of the API that the route implements.', content: { [JSON_TYPE]: {} } }
        : { description: 'An error. docs/errors.md lists the codes.', content: json(ProblemJson, 'Error', 'response') },
    },
  };
}

function parametersOf({ path, params, query }: DescribedRoute): object[] {
  const inPath = params === undefined ? {} : jsonSchema(params, 'strict');
  const inQuery = query === undefined ? {} : jsonSchema(query, 'strict');
  return [
    ...Array.from(path.matchAll(/\{(\w+)\}/g), ([, name = '']) => ({
      name,
      in: 'path',
      required: true,
      schema: inPath.properties?.[name] ?? { type: 'string' },
    })),
    ...Object.entries(inQuery.properties ?? {}).map(([name, schema]) => ({
      name,
      in: 'query',
      required: inQuery.required?.includes(name) === true,
      schema,
    })),
  ];
}

/** Adds the schema to the components, under its own name or the fallback, and returns a reference to it. */
function reference(schema: z.core.$ZodType, fallback: string, use: Use, schemas: Components): object {
  if (schema instanceof z.ZodArray) return { type: 'array', items: reference(schema.element, `${fallback}Item`, use, schemas) };
  const name = NAMES.get(schema) ?? fallback;
  // The references of a recursive schema are relative to its own root, which is no longer the root of the document.
  const rebase = (key: string, value: unknown): unknown =>
    key === '$ref' && typeof value === 'string' ? value.replace('#', `${COMPONENTS}${name}`) : value;
  schemas[name] ??= JSON.parse(JSON.stringify(jsonSchema(schema, use), rebase)) as object;
  return { $ref: `${COMPONENTS}${name}` };
}

/** Refinements have no JSON Schema, so a request that matches may still be refused. */
function jsonSchema(schema: z.core.$ZodType, use: Use): z.core.JSONSchema.BaseSchema {
  const { $schema: _dialect, ...converted } = z.toJSONSchema(schema, {
    io: 'input',
    unrepresentable: 'any',
    override({ jsonSchema: node }) {
      if (use !== 'strict' && node.additionalProperties === false) delete node.additionalProperties;
      // A job spec is parsed after its defaults are filled in: `run` implies its kind, and `open` its shards.
      if (use !== 'response' && node.properties?.['open'] !== undefined && node.required?.includes('shards') === true)
        node.required = node.required.filter((name) => name !== 'kind' && name !== 'shards');
      // Python's tools refuse a document whose patterns have Unicode properties.
      if (node.pattern?.includes('\\p{') === true) delete node.pattern;
    },
  });
  return converted;
}
