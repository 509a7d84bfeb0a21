import { parsersSuite } from './parsers.suite.ts';

parsersSuite(3_000);
