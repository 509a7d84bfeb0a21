import { Ajv2020 } from 'ajv/dist/2020.js';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';

import { isOllamaUrl } from '#gateway/dialects/ollama/paths.ts';
import { documentedRoutes } from '#gateway/openapi/document.ts';

import { ROUTES } from './matrix.ts';
import { requestOf, send } from './requests.ts';
import { type Scene, startScene } from './scene.ts';

interface Content {
  readonly content: Readonly<Record<string, { readonly schema?: object }>>;
}
interface Document {
  readonly paths: Record<
    string,
    Record<string, { parameters: { name: string }[]; requestBody?: Content; responses: Record<string, Content> }>
  >;
  readonly components: { readonly schemas: Record<string, object> };
}

/** Compares `GET /api/openapi.json` with what the routes do, using the requests of the access matrix. */
describe('the OpenAPI document', () => {
  const ajv = new Ajv2020({ strict: false, validateFormats: false, code: { optimize: false } });
  const routes = documentedRoutes();
  let scene: Scene;
  let document: Document;
  afterAll(() => scene.end());
  beforeAll(async () => {
    scene = await startScene();
    document = (await (await fetch(`${scene.url}/api/openapi.json`)).json()) as Document;
    ajv.addSchema({ components: document.components }, 'api');
  });

  function errorsOf({ content }: Content, value: unknown): unknown {
    const { schema = {} } = content['application/json'] ?? {};
    const validate = ajv.compile(JSON.parse(JSON.stringify(schema).replaceAll('"#/', '"api#/')) as object);
    return validate(value) ? null : validate.errors;
  }

  it('gives each operation its own id, and each path parameter a name', () => {
    expect(new Set(routes.map(({ id }) => id)).size).toBe(routes.length);
    expect(Object.keys(document.paths).join()).not.toContain('undefined');
  });

  it('states the schema of a submission in full', () => {
    const submit = document.paths['/api/jobs']?.['post']?.requestBody ?? { content: {} };
    const { id, spec } = scene.job;
    expect(errorsOf(submit, { id, spec: { ...spec, quorum: 10 } })).toMatchObject([{ instancePath: '/spec/quorum' }]);
    expect(errorsOf(submit, { id, spec: { ...spec, typo: 1 } })).toMatchObject([{ keyword: 'additionalProperties' }]);
    expect(errorsOf(submit, { id })).toMatchObject([{ keyword: 'required' }]);
  });

  it('does not require the fields of a spec that the coordinator derives', () => {
    const submit = document.paths['/api/jobs']?.['post']?.requestBody ?? { content: {} };
    expect(errorsOf(submit, { id: scene.job.id, spec: { version: 1, name: 'open', run: 'cat', open: {} } })).toBeNull();
  });

  it.each(routes)('matches $route', async ({ route, method, path, roles, params, query, body, status: success = 200 }) => {
    const [row, operation] = [ROUTES[route], document.paths[path]?.[method.toLowerCase()]];
    if (row === undefined || operation === undefined) throw new Error(`${route} is missing from the matrix or the document`);
    // The matrix expects a refusal of its autoscaler here, because that key is for another pool.
    const privileged = /^POST \/api\/pools\/:name\/(autoscale|tokens)/.test(route) ? 'admin,autoscaler' : 'admin';
    expect(roles?.join() === privileged, 'only for admins').toBe(row.access === 'admin');
    if (row.access === 'signedUrl' || row.access === 'enrolmentToken') return;
    expect(roles === null, 'takes no key').toBe(row.access === 'public');

    const request = await requestOf(scene, route, row);
    // `stream` only exists there to be refused.
    const sent = Object.keys(request.query).filter((name) => name !== 'stream');
    expect(operation.parameters.map(({ name }) => name)).toEqual(expect.arrayContaining(sent));
    expect(operation.requestBody !== undefined, 'has a body').toBe(request.body !== undefined);
    if (operation.requestBody !== undefined) expect(errorsOf(operation.requestBody, request.body)).toBeNull();

    // The model API parses with schemas that it derives from the described ones.
    const used = path.startsWith('/v1/') || isOllamaUrl(path) ? [] : [params, query, body].filter((schema) => schema !== undefined);
    const spies = used.map((schema) => vi.spyOn(schema, 'safeParse'));
    onTestFinished(() => spies.forEach((spy) => spy.mockRestore()));
    const { status, text } = await send(
      scene,
      scene.keys[row.access === 'admin' || row.access === 'wholeTenant' ? 'admin' : 'owner'],
      request,
    );
    for (const spy of spies) expect(spy, 'the handler parses with the described schema').toHaveBeenCalled();

    expect(status, text.slice(0, 300)).toBe(row.status ?? success);
    const response = operation.responses[status] ?? operation.responses['default'];
    if (response?.content['application/json']?.schema !== undefined) expect(errorsOf(response, JSON.parse(text))).toBeNull();
  });
});
