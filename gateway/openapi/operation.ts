import type { z } from 'zod';

/** The description of one HTTP route. `params`, `query` and `body` are the schemas with which its handler parses the request. */
export interface Operation {
  /** The `operationId`. Generated clients name their methods after it, so it must not change. */
  readonly id: string;
  readonly summary: string;
  readonly description?: string;
  /** The handler requires the role `admin`. */
  readonly admin?: true;
  readonly params?: z.ZodObject;
  /** The name of the path parameter that a `*` stands for. */
  readonly wildcard?: string;
  readonly query?: z.ZodObject;
  /** A JSON body. */
  readonly body?: z.ZodType;
  /** A body that is not JSON: its JSON Schema by media type. */
  readonly upload?: Readonly<Record<string, object>>;
  /** The status of a success. Default: 200. */
  readonly status?: number;
  /** The schema of a JSON response, or the media types of the response. Default: JSON without a schema. */
  readonly response?: z.ZodType | readonly string[];
}

/** Operations by route, as in `GET /api/jobs/:id`. */
export type Operations = Readonly<Record<string, Operation>>;

export const JSON_TYPE = 'application/json';
export const BINARY = 'application/octet-stream';
