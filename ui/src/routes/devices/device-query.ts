import { DEVICE_STATUSES } from '#contract/api/device-status.ts';

import { param } from '../../app/query-params.ts';
import { DEVICE_FILTERS, DEVICE_SORTS } from './device-order.ts';
import { COLOURINGS } from './map/colourings.ts';

/** The query parameters of the Devices page. The list and the map share `status`, `site` and `find`. */
export const DEVICE_QUERY = {
  view: param.oneOf(['list', 'map'], 'list'),
  status: param.oneOf(['all', ...DEVICE_STATUSES], 'all'),
  site: param.text(),
  find: param.text(),
  /** The list's filter in links of releases up to data format 2. */
  state: param.oneOf(DEVICE_FILTERS, 'all'),
  sort: param.oneOf(DEVICE_SORTS, 'name'),
  desc: param.flag(),
  colour: param.oneOf(COLOURINGS, 'state'),
  /** Only the devices that the map's colouring marks. */
  marked: param.flag(),
};

export const NO_FILTERS = { status: 'all', site: '', find: '', state: 'all', marked: false } as const;
