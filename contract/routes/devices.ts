import { z } from 'zod';

import { MAX_GRACE_SECONDS } from '../agent/agent-link.ts';
import { CONNECT_SECONDS, MAX_AGENT_PACKAGE_BYTES } from '../agent/agent-update.ts';
import { ClusterReport } from '../api/cluster-report.ts';
import { CoordinatorSummary } from '../api/coordinators.ts';
import { DeviceActivity, DeviceAvailability, ResourceUse } from '../api/history.ts';
import { DeviceSummary, DeviceTrust } from '../api/live.ts';
import { Maintenance } from '../api/upkeep/maintenance.ts';
import { DeviceChange } from '../api/pools.ts';
import { TrustReport } from '../api/trust-report.ts';
import { Sha256 } from '../primitives.ts';
import { ByDevice } from './parameters.ts';
import { ADMINS, json, type Routes, VIEWERS } from './route.ts';

const DrainOrder = z.strictObject({ graceSeconds: z.number().int().min(0).max(MAX_GRACE_SECONDS).optional() });
const UpdateOrder = z.strictObject({
  package: z.strictObject({ sha256: Sha256, size: z.number().int().min(1).max(MAX_AGENT_PACKAGE_BYTES) }),
  graceSeconds: z.number().int().min(0).max(MAX_GRACE_SECONDS).optional(),
  connectSeconds: z.number().int().min(1).max(CONNECT_SECONDS.max).default(CONNECT_SECONDS.default),
  /** Stores the order, so that a device that is not connected gets it when it connects. */
  whenConnected: z.boolean().optional(),
});
const OfApp = z.strictObject({ app: Sha256 });

/** `audit` has the category of the audit log's entry and its phrase, whose verb is given as `infinitive/past`. */
export const DEVICE_ROUTES = {
  'GET /api/cluster': { id: 'getCluster', summary: 'Get the capacity and load of the grid', roles: VIEWERS, response: ClusterReport },
  'GET /api/maintenance': {
    id: 'getMaintenance',
    summary: 'Get this coordinator’s last backup, disk space and certificate end',
    roles: ADMINS,
    response: Maintenance,
    onStandby: true,
  },
  'GET /api/coordinators': {
    id: 'listCoordinators',
    summary: 'List the coordinators, and which reach each other',
    roles: VIEWERS,
    response: z.array(CoordinatorSummary),
    onStandby: true,
  },
  'GET /api/devices': { id: 'listDevices', summary: 'List devices', roles: VIEWERS, response: z.array(DeviceSummary) },
  'GET /api/devices/:id': { id: 'getDevice', summary: 'Get a device', roles: VIEWERS, params: ByDevice, response: DeviceSummary },
  'PUT /api/devices/:id': {
    id: 'changeDevice',
    summary: 'Change the name, trust or pools of a device, or its role as a builder',
    roles: ADMINS,
    params: ByDevice,
    body: DeviceChange,
    response: DeviceSummary,
    audit: ['devices', 'change/changed the device {device}'],
  },
  // Only for admins, because the load and the availability of a desktop show when its user works.
  'GET /api/devices/:id/resources': {
    id: 'getDeviceResources',
    summary: 'Get the CPU load and memory use of a connected device over time',
    roles: ADMINS,
    params: ByDevice,
    response: ResourceUse,
  },
  'GET /api/devices/:id/activity': {
    id: 'getDeviceActivity',
    summary: 'List the attempts that a device runs now',
    roles: VIEWERS,
    params: ByDevice,
    response: DeviceActivity,
  },
  'GET /api/devices/:id/availability': {
    id: 'getDeviceAvailability',
    summary: 'Get the status of a device over the last 24 hours',
    roles: ADMINS,
    params: ByDevice,
    response: DeviceAvailability,
  },
  'GET /api/devices/:id/trust': {
    id: 'getDeviceTrust',
    summary: 'Get the reputation of a device',
    roles: VIEWERS,
    params: ByDevice,
    response: DeviceTrust,
  },
  'POST /api/devices/:id/drain': {
    id: 'drainDevice',
    summary: 'Stop giving work to a device',
    roles: ADMINS,
    params: ByDevice,
    body: DrainOrder,
    response: DeviceSummary,
    audit: ['devices', 'drain/drained the device {device}'],
  },
  'POST /api/devices/:id/undrain': {
    id: 'undrainDevice',
    summary: 'Give work to a drained device again',
    roles: ADMINS,
    params: ByDevice,
    response: DeviceSummary,
    audit: ['devices', 'resume/resumed work on the device {device}'],
  },
  'GET /api/trust': {
    id: 'getTrustReport',
    summary: 'Get reputations, quarantines, disagreements and audits',
    roles: VIEWERS,
    response: TrustReport,
  },
  'POST /api/devices/:id/pardon': {
    id: 'pardonDevice',
    summary: 'End the quarantine of a device for one module',
    roles: ADMINS,
    params: ByDevice,
    body: OfApp,
    response: json<DeviceTrust>(),
    audit: ['devices', 'end/ended a quarantine of the device {device}'],
  },
  'POST /api/devices/:id/revoke': {
    id: 'revokeDevice',
    summary: 'Revoke a device',
    roles: ADMINS,
    params: ByDevice,
    response: DeviceSummary,
    audit: ['devices', 'revoke/revoked the device {device}'],
  },
  'POST /api/devices/:id/update': {
    id: 'updateDevice',
    summary: 'Start updating the agent of a device',
    roles: ADMINS,
    params: ByDevice,
    body: UpdateOrder,
    status: 202,
    response: json<DeviceSummary>(),
    audit: ['devices', 'start/started an update of the device {device}'],
  },
} satisfies Routes;
