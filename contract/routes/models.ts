import { z } from 'zod';

import type { UsageReport } from '../api/usage.ts';
import { FitQuery, type ModelFit, type ModelPreview, PreviewModel } from '../inference/model-fit.ts';
import type { ModelSettings } from '../inference/model-settings.ts';
import {
  AddModel,
  ConfigureModel,
  JoinModel,
  LoadModel,
  ModelName,
  type ModelReport,
  PullModel,
  type PullReport,
  UnloadModel,
} from '../inference/models.ts';
import { ServeModel } from '../inference/serve-model.ts';
import { ADMINS, AUDITORS, json, type Routes, VIEWERS } from './route.ts';

const ByName = z.object({ name: ModelName });
const ByPull = z.object({ id: z.string().max(100) });
const UsageQuery = z.strictObject({
  tenant: z.string().max(120).optional(),
  key: z.string().max(120).optional(),
  /** Milliseconds since 1970, and exact to the second; `to` is not included. */
  from: z.coerce.number().int().min(0).default(0),
  to: z.coerce.number().int().min(0).max(Number.MAX_SAFE_INTEGER).default(Number.MAX_SAFE_INTEGER),
});

/** `audit` has the category of the audit log's entry and its phrase, whose verb is given as `infinitive/past`. */
export const MODEL_MANAGEMENT_ROUTES = {
  'GET /api/models': {
    id: 'listModelReports',
    summary: 'List models with their replicas',
    roles: VIEWERS,
    response: json<ModelReport[]>(),
  },
  'POST /api/models': {
    id: 'addModel',
    summary: 'Add an uploaded file as a model',
    roles: ADMINS,
    body: AddModel,
    status: 201,
    audit: ['models', 'add/added the model {target}'],
  },
  'POST /api/models/parts': {
    id: 'addModelFromParts',
    summary: 'Start joining uploaded parts into a model',
    roles: ADMINS,
    body: JoinModel,
    status: 202,
    response: json<PullReport>(),
    audit: ['models', 'add/added the model {created}'],
  },
  'POST /api/models/pull': {
    id: 'pullModel',
    summary: 'Start downloading a model',
    roles: ADMINS,
    body: PullModel,
    status: 202,
    response: json<PullReport>(),
    audit: ['models', 'pull/pulled the model {created}'],
  },
  'POST /api/models/preview': {
    id: 'previewModel',
    summary: 'Estimate where a remote model would fit, without downloading it',
    roles: ADMINS,
    body: PreviewModel,
    response: json<ModelPreview>(),
    audit: ['models', 'check/checked where a model would fit', 'step'],
  },
  'GET /api/models/pulls': { id: 'listPulls', summary: 'List model downloads', roles: ADMINS, response: json<PullReport[]>() },
  'GET /api/models/pulls/:id': {
    id: 'getPull',
    summary: 'Get the progress of a model download',
    roles: ADMINS,
    params: ByPull,
    response: json<PullReport>(),
  },
  'POST /api/models/pulls/:id/cancel': {
    id: 'cancelPull',
    summary: 'Cancel a model download',
    roles: ADMINS,
    params: ByPull,
    response: json<PullReport>(),
    audit: ['models', 'cancel/cancelled the pull of the model {created}'],
  },
  'POST /api/models/pulls/:id/dismiss': {
    id: 'dismissPull',
    summary: 'Hide a model download that has ended from the web UI',
    roles: ADMINS,
    params: ByPull,
    response: json<PullReport>(),
    audit: ['models', 'dismiss/dismissed the pull of the model {created}', 'step'],
  },
  'DELETE /api/models/:name': {
    id: 'removeModel',
    summary: 'Remove a stored model or a model server',
    roles: ADMINS,
    params: ByName,
    response: json<{ offeredBy?: string[] }>(),
    audit: ['models', 'remove/removed the model {target}'],
  },
  'GET /api/models/:name/settings': {
    id: 'getModelSettings',
    summary: 'Get a model with its settings',
    roles: VIEWERS,
    params: ByName,
    response: json<ModelReport>(),
  },
  'GET /api/models/:name/fit': {
    id: 'getModelFit',
    summary: 'Estimate where a stored model fits',
    roles: VIEWERS,
    params: ByName,
    query: FitQuery,
    response: json<ModelFit>(),
  },
  'PUT /api/models/:name/settings': {
    id: 'setModelSettings',
    summary: 'Change the settings of a model',
    roles: ADMINS,
    params: ByName,
    body: ConfigureModel,
    response: json<Partial<ModelReport> & { name: string; settings: ModelSettings }>(),
    audit: ['models', 'change/changed the settings of the model {target}'],
  },
  'PUT /api/models/:name/server': {
    id: 'serveModel',
    summary: 'Register or replace a model whose server the grid starts on demand',
    roles: ADMINS,
    params: ByName,
    body: ServeModel,
    response: json<ModelReport>(),
    audit: ['models', 'register/registered the model server {target}'],
  },
  'POST /api/models/:name/load': {
    id: 'loadModel',
    summary: 'Load a replica of a model',
    roles: ADMINS,
    params: ByName,
    body: LoadModel,
    response: json<ModelReport>(),
    audit: ['models', 'load/loaded the model {target}'],
  },
  'POST /api/models/:name/unload': {
    id: 'unloadModel',
    summary: 'Unload replicas of a model',
    roles: ADMINS,
    params: ByName,
    body: UnloadModel,
    response: json<ModelReport>(),
    audit: ['models', 'unload/unloaded the model {target}'],
  },
  'GET /api/usage': {
    id: 'getUsage',
    summary: 'Get token usage by tenant, key and model',
    roles: AUDITORS,
    query: UsageQuery,
    response: json<UsageReport[]>(),
  },
} satisfies Routes;
