import { DEVICE_STATUSES } from '#contract/api/device-status.ts';

import { param } from '../../app/query-params.ts';
import { DEVICE_SORTS } from './device-order.ts';
import { COLOURINGS } from './map/colourings.ts';

/** The query parameters of the Devices page. The list and the map share `status`, `site` and `find`. */
export const DEVICE_QUERY = {
  view: param.oneOf(['list', 'map'], 'list'),
  status: param.oneOf(['all', ...DEVICE_STATUSES], 'all'),
  site: param.text(),
  find: param.text(),
  sort: param.oneOf(DEVICE_SORTS, 'name'),
  desc: param.flag(),
  colour: param.oneOf(COLOURINGS, 'state'),
  /** Only the devices that the map's colouring marks. */
  marked: param.flag(),
};

export const NO_FILTERS = { status: 'all', site: '', find: '', marked: false } as const;
