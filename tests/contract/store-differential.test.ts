import { it } from 'vitest';

import { compare, usePostgres } from './store-comparison.ts';

usePostgres();

it('the memory store and PostgreSQL agree on a history with concurrent calls', () => compare(1));
