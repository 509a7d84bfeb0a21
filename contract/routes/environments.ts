import { z } from 'zod';

import { Builder, EnvironmentSummary, ProvidedEnvironment, WantedEnvironment } from '../api/environments.ts';
import { EnvironmentLock } from '../environments/environment-lock.ts';
import { Sha256 } from '../primitives.ts';
import { ByDevice, ByJob } from './parameters.ts';
import { ADMINS, json, type Routes, SUBMITTERS, VIEWERS } from './route.ts';

const ByEnvironment = z.object({ id: Sha256 });

export const ENVIRONMENT_ROUTES = {
  'GET /api/environments': {
    id: 'listEnvironments',
    summary: 'List environments, the most recently used first',
    roles: VIEWERS,
    response: z.array(EnvironmentSummary),
  },
  'POST /api/environments': {
    id: 'provideEnvironment',
    summary: 'Get the download address of an environment, or start its build',
    roles: SUBMITTERS,
    body: WantedEnvironment,
    response: ProvidedEnvironment,
    bodyError: 'BAD_SPEC',
    audit: ['jobs', 'request/requested the environment {hash}'],
  },
  'GET /api/environments/:id': {
    id: 'getEnvironment',
    summary: 'Get an environment',
    roles: VIEWERS,
    params: ByEnvironment,
    response: EnvironmentSummary,
  },
  'GET /api/environments/:id/lock': {
    id: 'getEnvironmentLock',
    summary: 'Get the exact packages of an environment',
    roles: VIEWERS,
    params: ByEnvironment,
    response: EnvironmentLock,
  },
  'GET /api/jobs/:id/lock': {
    id: 'getJobLock',
    summary: 'Get the exact packages of the environment that a job got',
    roles: VIEWERS,
    params: ByJob,
    response: EnvironmentLock,
  },
  'DELETE /api/environments/:id': {
    id: 'deleteEnvironment',
    summary: 'Delete an environment, and cancel its build',
    roles: SUBMITTERS,
    params: ByEnvironment,
    response: json<{ id: string; deleted: boolean }>(),
    audit: ['jobs', 'delete/deleted the environment {hash}'],
  },
  'GET /api/builders': {
    id: 'listBuilders',
    summary: 'List the devices that build environments',
    roles: VIEWERS,
    response: z.array(Builder),
  },
  'PUT /api/builders/:id': {
    id: 'addBuilder',
    summary: 'Let a device build environments',
    roles: ADMINS,
    params: ByDevice,
    response: z.array(Builder),
    audit: ['devices', 'make/made the device {device} a builder'],
  },
  'DELETE /api/builders/:id': {
    id: 'removeBuilder',
    summary: 'Stop assigning builds to a device',
    roles: ADMINS,
    params: ByDevice,
    response: z.array(Builder),
    audit: ['devices', 'remove/removed the device {device} from the builders'],
  },
} satisfies Routes;
