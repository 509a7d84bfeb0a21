import { parsersSuite } from './parsers.suite.ts';

parsersSuite(100);
