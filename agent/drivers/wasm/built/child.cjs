// Made by `npm run build:child`; change the sources instead.
"use strict";
let node_fs = require("node:fs");
let node_worker_threads = require("node:worker_threads");
// contract/wasm/wasi-imports.ts
var PARAMETERS = {
	args_get: "ii",
	args_sizes_get: "ii",
	clock_res_get: "ii",
	clock_time_get: "iIi",
	environ_get: "ii",
	environ_sizes_get: "ii",
	fd_advise: "iIIi",
	fd_allocate: "iII",
	fd_close: "i",
	fd_datasync: "i",
	fd_fdstat_get: "ii",
	fd_fdstat_set_flags: "ii",
	fd_fdstat_set_rights: "iII",
	fd_filestat_get: "ii",
	fd_filestat_set_size: "iI",
	fd_filestat_set_times: "iIIi",
	fd_pread: "iiiIi",
	fd_prestat_dir_name: "iii",
	fd_prestat_get: "ii",
	fd_pwrite: "iiiIi",
	fd_read: "iiii",
	fd_readdir: "iiiIi",
	fd_renumber: "ii",
	fd_seek: "iIii",
	fd_sync: "i",
	fd_tell: "ii",
	fd_write: "iiii",
	path_create_directory: "iii",
	path_filestat_get: "iiiii",
	path_filestat_set_times: "iiiiIIi",
	path_link: "iiiiiii",
	path_open: "iiiiiIIii",
	path_readlink: "iiiiii",
	path_remove_directory: "iii",
	path_rename: "iiiiii",
	path_symlink: "iiiii",
	path_unlink_file: "iii",
	poll_oneoff: "iiii",
	proc_exit: "i",
	proc_raise: "i",
	random_get: "ii",
	sched_yield: "",
	sock_accept: "iii",
	sock_recv: "iiiiii",
	sock_send: "iiiii",
	sock_shutdown: "ii"
};
var WASI_MODULE = "wasi_snapshot_preview1";
var WASI_TYPES = new Map(Object.entries(PARAMETERS).map(([name, letters]) => [name, typeText(Array.from(letters, (letter) => letter === "i" ? "i32" : "i64"), name === "proc_exit" ? [] : ["i32"])]));
function typeText(parameters, results) {
	return `(${parameters.join(" ")}) -> (${results.join(" ")})`;
}
// contract/wasm/wasm-reader.ts
var ModuleRefused = class extends Error {
	name = "ModuleRefused";
};
var CUT_SHORT = "the module is cut short";
var WasmReader = class WasmReader {
	bytes;
	end;
	at;
	constructor(bytes, at = 0, end = bytes.length) {
		this.bytes = bytes;
		this.at = at;
		this.end = end;
	}
	get done() {
		return this.at >= this.end;
	}
	byte() {
		const value = this.at < this.end ? this.bytes[this.at] : void 0;
		if (value === void 0) throw new ModuleRefused(CUT_SHORT);
		this.at++;
		return value;
	}
	u32() {
		let value = 0;
		for (let scale = 1, i = 0; i < 5; i++, scale *= 128) {
			const byte = this.byte();
			value += (byte & 127) * scale;
			if (byte < 128) {
				if (value > 0xffffffff) break;
				return value;
			}
		}
		throw new ModuleRefused(`a number at byte ${this.at} does not fit into 32 bits`);
	}
	skipNumber(longest) {
		for (let i = 0; i < longest; i++) if (this.byte() < 128) return;
		throw new ModuleRefused(`a number at byte ${this.at} is too long`);
	}
	skip(length) {
		if (length > this.end - this.at) throw new ModuleRefused(CUT_SHORT);
		this.at += length;
	}
	piece(length) {
		const start = this.at;
		this.skip(length);
		return new WasmReader(this.bytes, start, this.at);
	}
	name() {
		const { at: start, end } = this.piece(this.u32());
		let text = "";
		for (let i = start; i < Math.min(end, start + 100); i++) {
			const code = this.bytes[i] ?? 0;
			text += code > 32 && code < 127 ? String.fromCharCode(code) : "?";
		}
		return end - start > 100 ? `${text}...` : text;
	}
};
function leb(value) {
	const out = [];
	let rest = value;
	do {
		const byte = rest % 128;
		rest = Math.floor(rest / 128);
		out.push(rest > 0 ? byte | 128 : byte);
	} while (rest > 0);
	return out;
}
// contract/wasm/wasm-code.ts
function checkBody(body) {
	const groups = body.u32();
	for (let i = 0; i < groups; i++) {
		body.u32();
		checkValueType(body.byte());
	}
	while (!body.done) skipInstruction(body);
}
var VALUE_TYPES = new Map([
	[127, "i32"],
	[126, "i64"],
	[125, "f32"],
	[124, "f64"],
	[123, "v128"],
	[112, "funcref"],
	[111, "externref"]
]);
function checkValueType(byte) {
	const name = VALUE_TYPES.get(byte);
	if (name === void 0) throw new ModuleRefused(`value type ${hex(byte)} is not in WebAssembly 2.0`);
	return name;
}
var IMMEDIATES = (() => {
	const table = Array.from({ length: 256 });
	const set = (from, to, immediates) => {
		for (let op = from; op <= to; op++) table[op] = immediates;
	};
	set(0, 1, "");
	set(2, 4, "b");
	set(5, 5, "");
	set(11, 11, "");
	set(12, 13, "u");
	set(14, 14, "j");
	set(15, 15, "");
	set(16, 16, "u");
	set(17, 17, "uu");
	set(18, 18, "u");
	set(19, 19, "uu");
	set(26, 27, "");
	set(28, 28, "t");
	set(32, 38, "u");
	set(40, 62, "m");
	set(63, 64, "z");
	set(65, 65, "s");
	set(66, 66, "l");
	set(67, 67, "4");
	set(68, 68, "8");
	set(69, 196, "");
	set(208, 208, "v");
	set(209, 209, "");
	set(210, 210, "u");
	return table;
})();
var BULK = [
	"",
	"",
	"",
	"",
	"",
	"",
	"",
	"",
	"uz",
	"u",
	"zz",
	"z",
	"uu",
	"u",
	"uu",
	"u",
	"u",
	"u"
];
var REFUSED_FEATURES = new Map([
	[6, "exceptions"],
	[7, "exceptions"],
	[8, "exceptions"],
	[9, "exceptions"],
	[10, "exceptions"],
	[24, "exceptions"],
	[25, "exceptions"],
	[31, "exceptions"],
	[251, "garbage-collected objects"],
	[254, "threads (atomic operations)"]
]);
function skipInstruction(body) {
	const at = body.at;
	const opcode = body.byte();
	if (opcode === 253) return skipSimdInstruction(body, at);
	if (opcode === 252) {
		const sub = body.u32();
		const immediates = BULK[sub];
		if (immediates === void 0) throw new ModuleRefused(`instruction 0xfc ${sub} at byte ${at} is not in WebAssembly 2.0`);
		return skipImmediates(body, immediates);
	}
	const immediates = IMMEDIATES[opcode];
	if (immediates === void 0) {
		const family = REFUSED_FEATURES.get(opcode);
		throw new ModuleRefused(family === void 0 ? `instruction ${hex(opcode)} at byte ${at} is not in WebAssembly 2.0` : `it uses ${family} (instruction ${hex(opcode)} at byte ${at}), which cannot run here`);
	}
	if (immediates !== "") skipImmediates(body, immediates);
}
function skipSimdInstruction(body, at) {
	const sub = body.u32();
	if (sub >= 256) throw new ModuleRefused(`it uses relaxed SIMD (instruction 0xfd ${hex(sub)} at byte ${at}), whose results differ between processors`);
	if (sub <= 11 || sub === 92 || sub === 93) skipImmediates(body, "m");
	else if (sub <= 13) body.skip(16);
	else if (sub >= 21 && sub <= 34) body.skip(1);
	else if (sub >= 84 && sub <= 91) skipImmediates(body, "m1");
}
function skipImmediates(body, immediates) {
	for (const kind of immediates) if (kind === "u") body.u32();
	else if (kind === "s") body.skipNumber(5);
	else if (kind === "l") body.skipNumber(10);
	else if (kind === "b") skipBlockType(body);
	else if (kind === "m") skipMemoryArgument(body);
	else if (kind === "z") requireZero(body);
	else if (kind === "v") checkValueType(body.byte());
	else if (kind === "j") skipVectorOf(body, () => body.u32(), 1);
	else if (kind === "t") skipVectorOf(body, () => checkValueType(body.byte()), 0);
	else body.skip(Number(kind));
}
function skipVectorOf(body, item, more) {
	const count = body.u32() + more;
	for (let i = 0; i < count; i++) item();
}
function skipBlockType(body) {
	const first = body.byte();
	if (first === 64 || VALUE_TYPES.has(first)) return;
	if (first < 64) return;
	if (first < 128) throw new ModuleRefused(`value type ${hex(first)} is not in WebAssembly 2.0`);
	body.skipNumber(4);
}
function skipMemoryArgument(body) {
	if (body.u32() >= 64) throw new ModuleRefused("it uses more than one memory");
	body.u32();
}
function requireZero(body) {
	if (body.byte() !== 0) throw new ModuleRefused("it uses more than one memory");
}
function hex(value) {
	return `0x${value.toString(16).padStart(2, "0")}`;
}
// contract/wasm/wasm-module.ts
var MAX_MODULE_BYTES = 33554432;
var MAX_SECTIONS = 1e3;
var MAX_TYPES = 1e5;
var MAX_FUNCTIONS = 2e5;
var MAX_IMPORTS = 1e3;
var MAX_EXPORTS = 1e4;
var MAX_TABLES = 8;
var MAX_TABLE_ELEMENTS = 1e5;
var PAGES_PER_MIB = 16;
var STEP_TYPES = new Map([
	["corpgrid_step", typeText([], ["i32"])],
	["corpgrid_checkpoint", typeText([], [])],
	["corpgrid_restore", typeText([], [])]
]);
var SECTION_ORDER = [
	1,
	2,
	3,
	4,
	5,
	6,
	7,
	8,
	9,
	12,
	10,
	11
];
var EXTERNAL_KIND = {
	function: 0,
	memory: 2
};
var SECTION = {
	custom: 0,
	type: 1,
	import: 2,
	function: 3,
	table: 4,
	memory: 5,
	export: 7,
	start: 8,
	code: 10
};
function validateModule(bytes, limits) {
	try {
		const module = inspect(bytes, limits.memoryMiB);
		if (!WebAssembly.validate(module)) return {
			ok: false,
			reason: "the module is not valid WebAssembly"
		};
		return {
			ok: true,
			module
		};
	} catch (error) {
		if (error instanceof ModuleRefused) return {
			ok: false,
			reason: error.message
		};
		throw error;
	}
}
function inspect(bytes, memoryMiB) {
	if (bytes.length > 33554432) throw new ModuleRefused(`the module has ${bytes.length} bytes; the limit is ${MAX_MODULE_BYTES}`);
	const reader = new WasmReader(bytes);
	for (const expected of [
		0,
		97,
		115,
		109,
		1,
		0,
		0,
		0
	]) if (reader.done || reader.byte() !== expected) throw new ModuleRefused("this is not a core WebAssembly module (version 1)");
	const declared = {
		types: [],
		functions: [],
		memories: 0
	};
	const exported = {
		start: false,
		memory: false
	};
	const parts = [bytes.subarray(0, 8)];
	let last = -1;
	while (!reader.done) {
		if (parts.length > MAX_SECTIONS) throw new ModuleRefused(`it has more than ${MAX_SECTIONS} sections`);
		const begin = reader.at;
		const id = reader.byte();
		const section = reader.piece(reader.u32());
		const original = bytes.subarray(begin, reader.at);
		if (id === SECTION.custom) {
			parts.push(original);
			continue;
		}
		const place = SECTION_ORDER.indexOf(id);
		if (place < 0) throw new ModuleRefused(`section ${id} is not in WebAssembly 2.0`);
		if (place <= last) throw new ModuleRefused(`section ${id} comes twice or too late`);
		last = place;
		parts.push(inspectSection(id, section, {
			seen: declared,
			exported,
			memoryMiB
		}) ?? original);
	}
	if (!exported.start) throw new ModuleRefused("it exports no function `_start`, the entry point of a job");
	if (!exported.memory) throw new ModuleRefused("it exports no memory named `memory`");
	return concatenate(parts);
}
function inspectSection(id, section, { seen: declared, exported, memoryMiB }) {
	let replacement;
	switch (id) {
		case SECTION.type:
			readTypes(section, declared);
			break;
		case SECTION.import:
			readImports(section, declared);
			break;
		case SECTION.function:
			readFunctions(section, declared);
			break;
		case SECTION.table:
			replacement = boundTables(section);
			break;
		case SECTION.memory:
			replacement = boundMemory(section, declared, memoryMiB * PAGES_PER_MIB);
			break;
		case SECTION.export:
			readExports(section, declared, exported);
			break;
		case SECTION.start: throw new ModuleRefused("it has a start section; build it so that everything begins in `_start` (AssemblyScript: --exportStart _start)");
		case SECTION.code:
			readCode(section);
			break;
		default: return;
	}
	if (!section.done) throw new ModuleRefused(`section ${id} is longer than its content`);
	return replacement;
}
function countOf(section, limit, what) {
	const count = section.u32();
	if (count > limit) throw new ModuleRefused(`it has ${count} ${what}; the limit is ${limit}`);
	return count;
}
function readTypes(section, declared) {
	const count = countOf(section, MAX_TYPES, "types");
	for (let i = 0; i < count; i++) {
		declared.types.push(section.at);
		readType(section);
	}
}
function readType(section) {
	if (section.byte() !== 96) throw new ModuleRefused("it declares a type that is not a function type (WebAssembly 2.0 has no others)");
	const list = () => {
		const names = [];
		for (let n = countOf(section, 1e3, "values in one type"); n > 0; n--) names.push(checkValueType(section.byte()));
		return names;
	};
	return typeText(list(), list());
}
function typeOf(section, declared, type) {
	const at = type === void 0 ? void 0 : declared.types[type];
	if (at === void 0) throw new ModuleRefused("a function has a type that does not exist");
	return readType(new WasmReader(section.bytes, at));
}
function readImports(section, declared) {
	const unknown = [];
	for (let n = countOf(section, MAX_IMPORTS, "imports"); n > 0; n--) {
		const module = section.name();
		const name = section.name();
		const kind = section.byte();
		const wanted = module === "wasi_snapshot_preview1" ? WASI_TYPES.get(name) : void 0;
		if (kind !== EXTERNAL_KIND.function) throw new ModuleRefused(`it imports ${module}.${name}, which is not a function; only functions of ${WASI_MODULE} are offered`);
		const type = section.u32();
		declared.functions.push(type);
		if (wanted === void 0) {
			unknown.push(`${module}.${name}`);
			continue;
		}
		const actual = typeOf(section, declared, type);
		if (actual !== wanted) throw new ModuleRefused(`it imports ${name} as ${actual}; WASI preview 1 has ${wanted}`);
	}
	if (unknown.length > 0) throw new ModuleRefused(`it imports ${unknown.slice(0, 10).join(", ") + (unknown.length > 10 ? ` and ${unknown.length - 10} more` : "")}; only functions of ${WASI_MODULE} are offered`);
}
function readFunctions(section, declared) {
	for (let n = countOf(section, MAX_FUNCTIONS, "functions"); n > 0; n--) declared.functions.push(section.u32());
}
function readLimits(section, what) {
	const flags = section.byte();
	if (flags & 2) throw new ModuleRefused(`its ${what} is shared between threads`);
	if (flags & 4) throw new ModuleRefused(`its ${what} has 64-bit addresses`);
	if (flags & -2) throw new ModuleRefused(`its ${what} has limits of an unknown form`);
	return {
		min: section.u32(),
		max: flags & 1 ? section.u32() : Number.POSITIVE_INFINITY
	};
}
function boundTables(section) {
	const count = countOf(section, MAX_TABLES, "tables");
	const body = leb(count);
	for (let i = 0; i < count; i++) {
		const type = section.byte();
		if (type !== 112 && type !== 111) throw new ModuleRefused("it has a table of a kind that is not in WebAssembly 2.0");
		const { min, max } = readLimits(section, "table");
		if (min > MAX_TABLE_ELEMENTS) throw new ModuleRefused(`its table has ${min} elements; the limit is ${MAX_TABLE_ELEMENTS}`);
		body.push(type, 1, ...leb(min), ...leb(Math.min(max, MAX_TABLE_ELEMENTS)));
	}
	return sectionOf(SECTION.table, body);
}
function boundMemory(section, declared, maxPages) {
	const count = section.u32();
	if (count !== 1) throw new ModuleRefused(`it has ${count} memories; exactly one is needed`);
	declared.memories = count;
	const { min, max } = readLimits(section, "memory");
	if (min > maxPages) throw new ModuleRefused(`it requires ${Math.ceil(min / PAGES_PER_MIB)} MiB of initial memory; limits.memoryMiB is ${maxPages / PAGES_PER_MIB}`);
	return sectionOf(SECTION.memory, [
		1,
		1,
		...leb(min),
		...leb(Math.min(max, maxPages))
	]);
}
function readExports(section, declared, exported) {
	for (let n = countOf(section, MAX_EXPORTS, "exports"); n > 0; n--) {
		const name = section.name();
		const kind = section.byte();
		const index = section.u32();
		if (name === "memory" && kind === EXTERNAL_KIND.memory && declared.memories === 1) exported.memory = true;
		if (name === "_start" && kind === EXTERNAL_KIND.function) {
			const actual = typeOf(section, declared, declared.functions[index]);
			if (actual !== typeText([], [])) throw new ModuleRefused(`its _start is ${actual}; it must have no parameters and no results`);
			exported.start = true;
		}
		const wanted = kind === EXTERNAL_KIND.function ? STEP_TYPES.get(name) : void 0;
		const actual = wanted === void 0 ? void 0 : typeOf(section, declared, declared.functions[index]);
		if (actual !== wanted) throw new ModuleRefused(`its ${name} is ${actual}; it must be ${wanted}`);
	}
}
function readCode(section) {
	for (let n = countOf(section, MAX_FUNCTIONS, "function bodies"); n > 0; n--) checkBody(section.piece(section.u32()));
}
function sectionOf(id, body) {
	return Uint8Array.from([
		id,
		...leb(body.length),
		...body
	]);
}
function concatenate(parts) {
	const whole = new Uint8Array(parts.reduce((total, part) => total + part.length, 0));
	let at = 0;
	for (const part of parts) {
		whole.set(part, at);
		at += part.length;
	}
	return whole;
}
// agent/drivers/one-line.ts
var MAX_REASON = 2e3;
function oneLine(text, limit = MAX_REASON) {
	const clean = text.replaceAll(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\s]+/gu, " ").trim();
	return clean.length > limit ? `${clean.slice(0, limit - 3)}...` : clean;
}
// agent/drivers/wasm/attempt-protocol.ts
var FRAME = {
	input: 1,
	request: 2,
	checkpointNow: 3,
	stdout: 4,
	stderr: 5,
	checkpoint: 6,
	verdict: 7
};
var HEADER_BYTES = 5;
function encodeFrame(type, payload = "") {
	const bytes = typeof payload === "string" ? Buffer.from(payload) : payload;
	const frame = Buffer.allocUnsafe(HEADER_BYTES + bytes.length);
	frame.writeUInt8(type);
	frame.writeUInt32LE(bytes.length, 1);
	frame.set(bytes, HEADER_BYTES);
	return frame;
}
// agent/drivers/wasm/standard-streams.ts
function isSystemError(error) {
	return error instanceof Error && "syscall" in error;
}
function fileSource(descriptor) {
	let at = 0;
	return {
		read(into) {
			let filled = 0;
			while (filled < into.length) {
				const count = (0, node_fs.readSync)(descriptor, into, filled, into.length - filled, at);
				if (count === 0) break;
				filled += count;
				at += count;
			}
			return filled;
		},
		position: () => at,
		seek(to) {
			at = to;
		}
	};
}
function bytesSource(bytes) {
	let at = 0;
	return { read(into) {
		const part = bytes.subarray(at, at + into.length);
		into.set(part);
		at += part.length;
		return part.length;
	} };
}
function writeAll(descriptor, bytes) {
	for (let at = 0; at < bytes.length;) at += (0, node_fs.writeSync)(descriptor, bytes, at, bytes.length - at);
}
var PAGE = 65536;
var MAGIC = Buffer.from("corpgrid");
var HEAD = 132;
var DIGEST = 32;
var STORED_PAGE = 65540;
var PIECE = 1048576;
var MIB = 1048576;
function maxCheckpointBytes({ memoryMiB, outputMiB }) {
	return 164 + memoryMiB * MIB * STORED_PAGE / PAGE + outputMiB * MIB;
}
var CheckpointRefused = class extends Error {
	name = "CheckpointRefused";
};
function writeCheckpoint(file, owner, { memory, output, ...state }) {
	const pageAt = (n) => Buffer.from(memory.buffer, memory.byteOffset + n * PAGE, PAGE);
	const pages = memory.length / PAGE;
	const used = [];
	for (let n = 0; n < pages; n++) if (!pageAt(n).equals(ZEROS)) used.push(n);
	const { size } = (0, node_fs.fstatSync)(output);
	const hash = newHash();
	const write = (bytes) => {
		hash.update(bytes);
		writeAll(file, bytes);
	};
	const head = Buffer.alloc(HEAD);
	MAGIC.copy(head);
	head.writeUInt32LE(1, 8);
	head.write(owner.module, 12, "hex");
	head.write(owner.inputDigest, 44, "hex");
	head.writeBigUInt64LE(BigInt(state.steps), 76);
	head.writeBigUInt64LE(BigInt(state.inputRead), 84);
	head.writeBigUInt64LE(state.nanoseconds, 92);
	for (const [n, word] of state.random.entries()) head.writeUInt32LE(word >>> 0, 100 + n * 4);
	head.writeUInt32LE(pages, 116);
	head.writeUInt32LE(used.length, 120);
	head.writeBigUInt64LE(BigInt(size), 124);
	write(head);
	const number = Buffer.alloc(4);
	for (const n of used) {
		number.writeUInt32LE(n);
		write(number);
		write(pageAt(n));
	}
	for (const piece of piecesOf(output, 0, size)) write(piece);
	writeAll(file, hash.digest());
}
function readCheckpoint(file, owner, limits) {
	const { size } = (0, node_fs.fstatSync)(file);
	const end = size - DIGEST;
	const head = Buffer.alloc(HEAD);
	if (end >= HEAD) readAt(file, 0, head);
	if (!head.subarray(0, 8).equals(MAGIC)) throw new CheckpointRefused("it is no checkpoint");
	const version = head.readUInt32LE(8);
	if (version !== 1) throw new CheckpointRefused(`it is of version ${version}; this agent reads version 1`);
	if (size > maxCheckpointBytes(limits)) throw new CheckpointRefused("it is larger than the limits of the job");
	if (!isWhole(file, end)) throw new CheckpointRefused("it is damaged: its bytes do not have its hash");
	if (head.toString("hex", 12, 44) !== owner.module) throw new CheckpointRefused("it is of another module");
	if (head.toString("hex", 44, 76) !== owner.inputDigest) throw new CheckpointRefused("it is of another input");
	const pages = head.readUInt32LE(116);
	if (pages * 65536 > limits.memoryMiB * MIB) throw new CheckpointRefused("its memory is larger than limits.memoryMiB");
	const stored = head.readUInt32LE(120);
	const outputAt = HEAD + stored * STORED_PAGE;
	if (outputAt > end) throw new CheckpointRefused("it ends in the middle of its pages");
	const numbers = readNumbers(file, stored, pages);
	if (BigInt(end - outputAt) !== head.readBigUInt64LE(124)) throw new CheckpointRefused("its output length differs from the stated length");
	if (end - outputAt > limits.outputMiB * MIB) throw new CheckpointRefused("its output is larger than limits.outputMiB");
	return {
		steps: safe(head.readBigUInt64LE(76)),
		inputRead: safe(head.readBigUInt64LE(84)),
		nanoseconds: head.readBigUInt64LE(92),
		random: [
			head.readUInt32LE(100),
			head.readUInt32LE(104),
			head.readUInt32LE(108),
			head.readUInt32LE(112)
		],
		pages,
		restore(memory) {
			for (const [i, n] of numbers.entries()) readAt(file, HEAD + i * STORED_PAGE + 4, memory.subarray(n * PAGE, (n + 1) * PAGE));
		},
		output: () => piecesOf(file, outputAt, end)
	};
}
function newHash() {
	return process.getBuiltinModule("node:crypto").createHash("sha256");
}
function isWhole(file, end) {
	const hash = newHash();
	for (const piece of piecesOf(file, 0, end)) hash.update(piece);
	const digest = Buffer.alloc(DIGEST);
	readAt(file, end, digest);
	return hash.digest().equals(digest);
}
function readNumbers(file, stored, pages) {
	const numbers = [];
	const number = Buffer.alloc(4);
	for (let i = 0; i < stored; i++) {
		readAt(file, HEAD + i * STORED_PAGE, number);
		const page = number.readUInt32LE();
		if (page <= (numbers.at(-1) ?? -1) || page >= pages) throw new CheckpointRefused("its pages are not in order");
		numbers.push(page);
	}
	return numbers;
}
function* piecesOf(file, from, to) {
	const buffer = new Uint8Array(PIECE);
	for (let at = from; at < to; at += PIECE) {
		const piece = buffer.subarray(0, to - at);
		readAt(file, at, piece);
		yield piece;
	}
}
function readAt(file, at, into) {
	const source = fileSource(file);
	source.seek(at);
	if (source.read(into) < into.length) throw new Error("the file became shorter");
}
function safe(value) {
	if (value > BigInt(Number.MAX_SAFE_INTEGER)) throw new CheckpointRefused("a counter in it is out of range");
	return Number(value);
}
var ZEROS = Buffer.alloc(PAGE);
// agent/drivers/wasm/checkpoints.ts
function checkpointsOf(order, memoryMiB, streams) {
	const { stdin, stdout, output, requested, report } = streams;
	let made = 0;
	let last = performance.now();
	const between = ({ steps, memory, save, nanoseconds, random }) => {
		if (save === null || performance.now() - last < order.everyMs && Atomics.load(requested, 0) === 0) return;
		Atomics.store(requested, 0, 0);
		save();
		waitForSize(output, stdout.flush());
		const state = {
			steps,
			inputRead: stdin.position(),
			nanoseconds,
			random
		};
		const next = made + 1;
		const isKept = keepFile(`${order.folder}/${next}`, (file) => writeCheckpoint(file, order, {
			...state,
			memory: new Uint8Array(memory.buffer),
			output
		}));
		last = performance.now();
		if (!isKept) return;
		made = next;
		report({
			checkpoint: made,
			steps
		});
	};
	if (order.from === void 0) return { between };
	const file = (0, node_fs.openSync)(order.from, "r");
	const { pages, restore, output: written, ...from } = readCheckpoint(file, order, {
		memoryMiB,
		outputMiB: order.outputMiB
	});
	stdin.seek(from.inputRead);
	for (const piece of written()) stdout.write(piece);
	return {
		between,
		from: {
			...from,
			fill(memory) {
				const more = pages - memory.buffer.byteLength / PAGE;
				if (more < 0) throw new CheckpointRefused("its memory is smaller than the module begins with");
				new Uint8Array(memory.buffer).fill(0);
				try {
					memory.grow(more);
				} catch {
					throw new CheckpointRefused("its memory is larger than the module may have");
				}
				restore(new Uint8Array(memory.buffer));
				(0, node_fs.closeSync)(file);
			}
		}
	};
}
function waitForSize(file, bytes) {
	const never = new Int32Array(new SharedArrayBuffer(4));
	while ((0, node_fs.fstatSync)(file).size < bytes) Atomics.wait(never, 0, 0, 1);
}
function keepFile(path, write) {
	try {
		const file = (0, node_fs.openSync)(path, "wx", 384);
		try {
			write(file);
		} finally {
			(0, node_fs.closeSync)(file);
		}
		return true;
	} catch (error) {
		if (!isSystemError(error)) throw error;
		try {
			(0, node_fs.unlinkSync)(path);
		} catch {}
		return false;
	}
}
// agent/drivers/wasm/outbox.ts
var STDOUT_BYTES = 65536;
var STDERR_BYTES = 1048576;
var LOCK = 0;
var STDOUT = {
	sent: 1,
	end: 2
};
var STDERR = {
	sent: 3,
	end: 4
};
var OMITTED_AT = 24;
var BUFFERS_AT = 32;
function allocateOutbox() {
	return new SharedArrayBuffer(1114144);
}
function createOutbox(memory, transmit) {
	const fields = new Int32Array(memory, 0, OMITTED_AT / 4);
	const omitted = new Float64Array(memory, OMITTED_AT, 1);
	const stdout = {
		...STDOUT,
		type: FRAME.stdout,
		buffer: new Uint8Array(memory, BUFFERS_AT, STDOUT_BYTES)
	};
	const stderr = {
		...STDERR,
		type: FRAME.stderr,
		buffer: new Uint8Array(memory, 65568, STDERR_BYTES)
	};
	function locked(work) {
		while (Atomics.compareExchange(fields, LOCK, 0, 1) !== 0) Atomics.wait(fields, LOCK, 1);
		try {
			work();
		} finally {
			Atomics.store(fields, LOCK, 0);
			Atomics.notify(fields, LOCK);
		}
	}
	function takePending(stream) {
		const end = Atomics.load(fields, stream.end);
		const sent = Atomics.exchange(fields, stream.sent, end);
		if (sent === end) return [];
		const frame = encodeFrame(stream.type, stream.buffer.subarray(sent, end));
		if (stream === stdout || omitted[0] === 0) return [frame];
		const note = encodeFrame(stream.type, `\n[${omitted[0]} bytes omitted]\n`);
		omitted[0] = 0;
		return [note, frame];
	}
	function flush(...more) {
		locked(() => {
			const frames = [
				...takePending(stdout),
				...takePending(stderr),
				...more
			];
			if (frames.length > 0) transmit(Buffer.concat(frames));
		});
	}
	function drain(stream) {
		locked(() => {
			for (const frame of takePending(stream)) transmit(frame);
			Atomics.store(fields, stream.sent, 0);
			Atomics.store(fields, stream.end, 0);
		});
	}
	function dropOlderStderr() {
		const half = STDERR_BYTES / 2;
		locked(() => {
			const sent = Atomics.load(fields, stderr.sent);
			omitted[0] = (omitted[0] ?? 0) + Math.max(0, half - sent);
			stderr.buffer.copyWithin(0, half);
			Atomics.store(fields, stderr.sent, Math.max(0, sent - half));
			Atomics.store(fields, stderr.end, half);
		});
	}
	function append(stream, bytes, makeSpace) {
		for (let at = 0; at < bytes.length;) {
			if (Atomics.load(fields, stream.end) === stream.buffer.length) makeSpace();
			const end = Atomics.load(fields, stream.end);
			const length = Math.min(bytes.length - at, stream.buffer.length - end);
			stream.buffer.set(length === bytes.length ? bytes : bytes.subarray(at, at + length), end);
			Atomics.store(fields, stream.end, end + length);
			at += length;
		}
	}
	return {
		open() {
			drain(stdout);
			drain(stderr);
			let written = 0;
			let isHeadSent = false;
			const drainStdout = () => drain(stdout);
			const makeStderrSpace = () => {
				if (isHeadSent) dropOlderStderr();
				else drain(stderr);
				isHeadSent = true;
			};
			return {
				stdout: {
					write(bytes) {
						written += bytes.length;
						append(stdout, bytes, drainStdout);
					},
					flush() {
						drain(stdout);
						return written;
					}
				},
				stderr: { write: (bytes) => append(stderr, bytes, makeStderrSpace) }
			};
		},
		flush: () => flush(),
		send: (type, message) => flush(encodeFrame(type, JSON.stringify(message)))
	};
}
// agent/drivers/wasm/runner-pipe.ts
var STANDARD_OUTPUT = 1;
function exitNow() {
	process.kill(process.pid, "SIGKILL");
}
function transmit(frames) {
	try {
		writeAll(STANDARD_OUTPUT, frames);
	} catch {
		exitNow();
	}
}
// agent/drivers/wasm/seeded-random.ts
var FNV_OFFSET = 0x811c9dc5;
var FNV_PRIME = 16777619;
function seededBytes(args) {
	let hash = FNV_OFFSET;
	for (const byte of new TextEncoder().encode(args.join("\0"))) hash = Math.imul(hash ^ byte, FNV_PRIME);
	let a = hash | 0;
	let b = Math.imul(hash, FNV_PRIME) | 0;
	let c = -0x61c88647;
	let counter = 1;
	const next = () => {
		const sum = (a + b | 0) + counter | 0;
		counter = counter + 1 | 0;
		a = b ^ b >>> 9;
		b = c + (c << 3) | 0;
		c = (c << 21 | c >>> 11) + sum | 0;
		return sum;
	};
	for (let i = 0; i < 16; i++) next();
	return {
		fill(into) {
			for (let i = 0; i < into.length; i++) into[i] = next() >>> 24;
		},
		state: () => [
			a >>> 0,
			b >>> 0,
			c >>> 0,
			counter >>> 0
		],
		resume(state) {
			a = state[0] | 0;
			b = state[1] | 0;
			c = state[2] | 0;
			counter = state[3] | 0;
		}
	};
}
// agent/drivers/wasm/wasi.ts
var OK = 0;
var BADF = 8;
var NOSYS = 52;
var SPIPE = 70;
var NANOSECONDS_PER_READ = 1000n;
var RIGHT_READ = 2n;
var RIGHT_WRITE = 64n;
var PROGRAM_NAME = "module.wasm";
var Exit = class {
	code;
	constructor(code) {
		this.code = code;
	}
};
function runWasi(module, args, streams, run = {}) {
	let memory;
	const access = memoryAccess(() => memory?.buffer ?? new ArrayBuffer(0));
	const random = seededBytes(args);
	const clock = { nanoseconds: run.from?.nanoseconds ?? 0n };
	if (run.from !== void 0) random.resume(run.from.random);
	const offered = {
		...argumentCalls(args, random, access),
		...clockCalls(clock, access),
		...streamCalls(streams, access)
	};
	const imports = {};
	for (const name of WASI_TYPES.keys()) imports[name] = refusal(name);
	Object.assign(imports, offered);
	const instance = new WebAssembly.Instance(module, { [WASI_MODULE]: imports });
	const { memory: exportedMemory, _start: start } = instance.exports;
	const { corpgrid_step: step, corpgrid_checkpoint: save, corpgrid_restore: restore } = instance.exports;
	if (!(exportedMemory instanceof WebAssembly.Memory) || typeof start !== "function") throw new Error("not a validated module");
	memory = exportedMemory;
	run.instantiated?.(memory);
	const canSave = typeof save === "function" && typeof restore === "function" ? () => void save() : null;
	let steps = run.from?.steps ?? 0;
	try {
		if (run.from === void 0) start();
		else {
			run.from.fill(exportedMemory);
			if (typeof restore !== "function") throw new Error("the module cannot resume from a checkpoint");
			restore();
		}
		if (typeof step !== "function") return 0;
		while (step() !== 0) {
			steps += 1;
			run.between?.({
				steps,
				memory: exportedMemory,
				save: canSave,
				nanoseconds: clock.nanoseconds,
				random: random.state()
			});
		}
		return 0;
	} catch (error) {
		if (error instanceof Exit) return error.code;
		throw error;
	}
}
function refusal(name) {
	const answer = /^(fd|path|sock)_/.test(name) ? BADF : NOSYS;
	return () => answer;
}
function memoryAccess(buffer) {
	let view = new DataView(buffer());
	const current = () => {
		const now = buffer();
		if (view.buffer !== now) view = new DataView(now);
		return view;
	};
	return {
		slice: (pointer, length) => new Uint8Array(buffer(), pointer >>> 0, length >>> 0),
		getU32: (pointer) => current().getUint32(pointer >>> 0, true),
		setU32: (pointer, value) => current().setUint32(pointer >>> 0, value, true),
		setU64: (pointer, value) => current().setBigUint64(pointer >>> 0, value, true)
	};
}
function argumentCalls(args, random, access) {
	const encoder = new TextEncoder();
	const encoded = [PROGRAM_NAME, ...args].map((argument) => encoder.encode(`${argument.replaceAll("\0", "")}\0`));
	return {
		args_sizes_get(count, size) {
			access.setU32(count ?? 0, encoded.length);
			access.setU32(size ?? 0, encoded.reduce((total, argument) => total + argument.length, 0));
			return OK;
		},
		args_get(pointers, bytes) {
			let pointerAt = (pointers ?? 0) >>> 0;
			let byteAt = (bytes ?? 0) >>> 0;
			for (const argument of encoded) {
				access.setU32(pointerAt, byteAt);
				access.slice(byteAt, argument.length).set(argument);
				pointerAt += 4;
				byteAt += argument.length;
			}
			return OK;
		},
		environ_sizes_get(count, size) {
			access.setU32(count ?? 0, 0);
			access.setU32(size ?? 0, 0);
			return OK;
		},
		environ_get: () => OK,
		random_get(pointer, length) {
			random.fill(access.slice(pointer ?? 0, length ?? 0));
			return OK;
		},
		proc_exit(code) {
			throw new Exit((code ?? 0) >>> 0);
		},
		sched_yield: () => OK
	};
}
function clockCalls(clock, access) {
	return {
		clock_res_get(_clock, result) {
			access.setU64(result ?? 0, NANOSECONDS_PER_READ);
			return OK;
		},
		clock_time_get(_clock, _precision, result) {
			clock.nanoseconds += NANOSECONDS_PER_READ;
			access.setU64(result ?? 0, clock.nanoseconds);
			return OK;
		}
	};
}
function streamCalls({ stdin, stdout, stderr }, access) {
	const isStream = (descriptor) => descriptor === 0 || descriptor === 1 || descriptor === 2;
	const eachBuffer = (vectors, count, move) => {
		let total = 0;
		for (let i = 0; i < count >>> 0; i++) {
			const at = (vectors >>> 0) + i * 8;
			const bytes = access.slice(access.getU32(at), access.getU32(at + 4));
			const moved = move(bytes);
			total += moved;
			if (moved < bytes.length) break;
		}
		return total;
	};
	return {
		fd_read(descriptor, vectors, count, result) {
			if (descriptor !== 0) return BADF;
			access.setU32(result ?? 0, eachBuffer(vectors ?? 0, count ?? 0, (bytes) => stdin.read(bytes)));
			return OK;
		},
		fd_write(descriptor, vectors, count, result) {
			if (descriptor !== 1 && descriptor !== 2) return BADF;
			const sink = descriptor === 1 ? stdout : stderr;
			const total = eachBuffer(vectors ?? 0, count ?? 0, (bytes) => {
				sink.write(bytes);
				return bytes.length;
			});
			access.setU32(result ?? 0, total);
			return OK;
		},
		fd_close: (descriptor) => isStream(descriptor) ? OK : BADF,
		fd_seek: (descriptor) => isStream(descriptor) ? SPIPE : BADF,
		fd_tell: (descriptor) => isStream(descriptor) ? SPIPE : BADF,
		fd_fdstat_get(descriptor, result) {
			if (!isStream(descriptor)) return BADF;
			const at = (result ?? 0) >>> 0;
			access.slice(at, 24).fill(0);
			access.setU64(at + 8, descriptor === 0 ? RIGHT_READ : RIGHT_WRITE);
			return OK;
		},
		fd_filestat_get(descriptor, result) {
			if (!isStream(descriptor)) return BADF;
			access.slice(result ?? 0, 64).fill(0);
			return OK;
		}
	};
}
// agent/drivers/wasm/child.ts
var MAX_GARBAGE_BYTES = 16777216;
var settings = JSON.parse(process.argv[2] ?? "");
var shared = {
	...settings,
	checkpointRequested: new SharedArrayBuffer(4),
	outbox: allocateOutbox()
};
var outbox = createOutbox(shared.outbox, transmit);
var compiled;
var baselineBytes = process.memoryUsage.rss();
function compile() {
	const file = (0, node_fs.openSync)(settings.modulePath, "r");
	if ((0, node_fs.fstatSync)(file).size > 33554432) throw new Error("the module is too large");
	const verdict = validateModule((0, node_fs.readFileSync)(file), settings);
	(0, node_fs.closeSync)(file);
	if (!verdict.ok) throw new Error(`the module is refused: ${verdict.reason}`);
	return new WebAssembly.Module(verdict.module);
}
function runModule({ request, input }, instantiated) {
	const { args, inputPath, checkpoints } = request;
	compiled ??= compile();
	const streams = outbox.open();
	if (inputPath === void 0) return runWasi(compiled, args, {
		...streams,
		stdin: bytesSource(input)
	}, { instantiated });
	const stdin = fileSource((0, node_fs.openSync)(inputPath, "r"));
	if (checkpoints === void 0) return runWasi(compiled, args, {
		...streams,
		stdin
	}, { instantiated });
	const run = checkpointsOf(checkpoints, settings.memoryMiB, {
		stdin,
		stdout: streams.stdout,
		output: (0, node_fs.openSync)(checkpoints.outputPath, "r"),
		requested: new Int32Array(shared.checkpointRequested),
		report: (made) => outbox.send(FRAME.checkpoint, made)
	});
	return runWasi(compiled, args, {
		...streams,
		stdin
	}, {
		...run,
		instantiated
	});
}
function runAttempt(attempt) {
	let memory;
	const measured = () => memory === void 0 ? {} : { peakMemoryBytes: memory.buffer.byteLength };
	try {
		const code = runModule(attempt, (exported) => memory = exported);
		if (code === 0) return {
			ok: true,
			exitCode: 0,
			...measured()
		};
		return {
			ok: false,
			reason: `the module ended with exit code ${code}`,
			ending: "exit",
			...code <= 255 && { exitCode: code },
			...measured()
		};
	} catch (error) {
		return {
			...failure(error),
			...measured()
		};
	}
}
function failure(error) {
	const reason = oneLine(explain(error));
	if (error instanceof CheckpointRefused) return {
		ok: false,
		reason,
		checkpointRefused: true
	};
	if (error instanceof WebAssembly.RuntimeError) return {
		ok: false,
		reason,
		ending: "trap"
	};
	return isSystemError(error) ? {
		ok: false,
		reason,
		machineFailed: true
	} : {
		ok: false,
		reason
	};
}
function explain(error) {
	if (error instanceof WebAssembly.RuntimeError) {
		const place = /wasm-function\[\d+\][^\s)]*/.exec(error.stack ?? "")?.[0];
		return `the module trapped: ${error.message}${place === void 0 ? "" : ` in ${place}`}`;
	}
	if (error instanceof CheckpointRefused) return `the checkpoint is refused: ${error.message}`;
	if (error instanceof RangeError && /call stack/i.test(error.message)) return "the module ran out of stack";
	return error instanceof Error ? error.message : String(error);
}
function releaseMemory() {
	if (process.memoryUsage.rss() - baselineBytes < MAX_GARBAGE_BYTES) return;
	globalThis.gc?.();
	baselineBytes = process.memoryUsage.rss();
}
var options = {
	eval: true,
	env: {},
	workerData: shared,
	stdout: true,
	stderr: true
};
var ioThread = new node_worker_threads.Worker((0, node_fs.readFileSync)(`${__dirname}/io-thread.cjs`, "utf8"), options);
ioThread.on("error", (error) => {
	outbox.send(FRAME.verdict, {
		ok: false,
		reason: oneLine(`the runner failed: ${error.message}`),
		machineFailed: true
	});
});
ioThread.on("message", (attempt) => {
	const verdict = runAttempt(attempt);
	if (verdict.ok) releaseMemory();
	outbox.send(FRAME.verdict, verdict);
});
