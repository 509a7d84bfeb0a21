/*
 * A double of the Objective-C runtime, Foundation and Metal with two GPUs. It knows which class answers which selector, reads each argument
 * with its declared type, and tracks autorelease pools. What the real runtime would crash on is a line "VIOLATION" in the trace. It compiles
 * no Metal: a dispatch runs the CPU kernel of the same name.
 */
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cpu-kernel.h"

typedef unsigned long NSUInteger;
typedef struct { NSUInteger width, height, depth; } MTLSize;

enum kind { STRING_CLASS, STRING, ARRAY, ERROR, DEVICE, BUFFER, LIBRARY, FUNCTION, PIPELINE, QUEUE, COMMANDS, ENCODER };
enum status { NOT_ENQUEUED = 0, COMMITTED = 2, COMPLETED = 4, FAILED = 5 };
enum { SLOTS = 31, MAX_THREADS = 512, STATIC_SHARED = 1024, MAX_SHARED = 32768, PAGE_FAULT = 3, MIB = 1 << 20 };

typedef struct object {
  enum kind kind;
  /* The depth of the pool that releases it; 0 if the caller owns it. */
  int pool, is_released;
  char *text;
  long number;
  void *memory;
  const struct cpu_kernel *code;
  /* The command buffer of an encoder, or the open encoder of a command buffer. */
  struct object *other;
  void *slots[SLOTS];
  uint32_t values[SLOTS];
  struct object *next;
} *id;

static struct object string_class = {.kind = STRING_CLASS};
static struct object devices[] = {{.kind = DEVICE, .text = "Integrated double", .number = 1}, {.kind = DEVICE, .text = "Discrete double"}};
static id autoreleased;
static int pool_depth, listed_devices = 2, has_default_device;
static char trace[1 << 16], taken_trace[sizeof trace];

static void note(const char *format, ...) {
  va_list arguments;
  va_start(arguments, format);
  size_t length = strlen(trace);
  vsnprintf(trace + length, sizeof trace - length, format, arguments);
  va_end(arguments);
}

/* Returns the trace since the last call. */
const char *double_take_trace(void) {
  strcpy(taken_trace, trace);
  trace[0] = '\0';
  return taken_trace;
}

static id create(enum kind kind) {
  id object = calloc(1, sizeof *object);
  object->kind = kind;
  return object;
}

static id autorelease(id object) {
  if (pool_depth == 0) note("VIOLATION: an object is autoreleased without a pool\n");
  object->pool = pool_depth;
  object->next = autoreleased;
  return autoreleased = object;
}

static id with_text(enum kind kind, const char *text) {
  id object = autorelease(create(kind));
  object->text = strdup(text);
  return object;
}

void *objc_autoreleasePoolPush(void) { return (void *)(uintptr_t)++pool_depth; }

void objc_autoreleasePoolPop(void *pool) {
  if ((uintptr_t)pool != (uintptr_t)pool_depth) note("VIOLATION: pools are popped out of order\n");
  for (; autoreleased != NULL && autoreleased->pool == pool_depth; autoreleased = autoreleased->next) autoreleased->is_released = 1;
  pool_depth--;
}

const char *sel_registerName(const char *name) { return strdup(name); }
id objc_getClass(const char *name) { return strcmp(name, "NSString") == 0 ? &string_class : NULL; }
id MTLCopyAllDevices(void) { return create(ARRAY); }
id MTLCreateSystemDefaultDevice(void) { return has_default_device ? &devices[1] : NULL; }

/* The first `count` GPUs are listed from now on. */
void double_set_devices(int count, int has_default) { listed_devices = count, has_default_device = has_default; }

#define ON(class, name) if (self->kind == class && strcmp(selector, name) == 0)
#define REQUIRE(condition) if (!(condition)) return note("VIOLATION: %s needs %s\n", selector, #condition), 0
#define OBJECT(name, class) id name = va_arg(arguments, id); REQUIRE(name != NULL && name->kind == class && !name->is_released)
#define COUNT(name) NSUInteger name = va_arg(arguments, NSUInteger)
#define RETURN(pointer) return (uintptr_t)(pointer)

static uintptr_t receive(id self, const char *selector, va_list arguments) {
  REQUIRE(self != NULL && !self->is_released);
  ON(STRING_CLASS, "stringWithUTF8String:") RETURN(with_text(STRING, va_arg(arguments, const char *)));
  ON(STRING, "UTF8String") RETURN(self->text);
  ON(ARRAY, "count") return listed_devices;
  ON(ARRAY, "objectAtIndex:") {
    COUNT(index);
    REQUIRE(index < 2);
    RETURN(&devices[index]);
  }
  ON(ERROR, "localizedDescription") RETURN(with_text(STRING, self->text));
  ON(ERROR, "code") return self->number;

  ON(DEVICE, "name") RETURN(with_text(STRING, self->text));
  ON(DEVICE, "isLowPower") return self->number;
  ON(DEVICE, "maxBufferLength") return 128 * MIB;
  ON(DEVICE, "recommendedMaxWorkingSetSize") return 192 * MIB;
  ON(DEVICE, "maxThreadgroupMemoryLength") return MAX_SHARED;
  ON(DEVICE, "newCommandQueue") {
    note("queue on %s\n", self->text);
    RETURN(create(QUEUE));
  }
  ON(DEVICE, "newBufferWithLength:options:") {
    COUNT(length);
    COUNT(options);
    REQUIRE(length > 0 && options == 0);
    /* Less than it promises, as when other programs use the memory. */
    if (length > 96 * MIB) return 0;
    id buffer = create(BUFFER);
    buffer->memory = calloc(1, length);
    RETURN(buffer);
  }
  ON(DEVICE, "newLibraryWithSource:options:error:") {
    OBJECT(source, STRING);
    id options = va_arg(arguments, id), *error = va_arg(arguments, id *);
    REQUIRE(options == NULL && error != NULL);
    if (strstr(source->text, "#warning") != NULL) *error = with_text(ERROR, "program_source:1:2: warning: a warning");
    if (strstr(source->text, "#error") != NULL) return *error = with_text(ERROR, "program_source:1:2: error: an error\n#error an error\n ^"), 0;
    id library = create(LIBRARY);
    library->text = source->text;
    RETURN(library);
  }
  ON(LIBRARY, "newFunctionWithName:") {
    OBJECT(name, STRING);
    char declaration[128];
    snprintf(declaration, sizeof declaration, "kernel void %s(", name->text);
    if (strstr(self->text, declaration) == NULL || find_cpu_kernel(name->text) == NULL) return 0;
    id function = create(FUNCTION);
    function->code = find_cpu_kernel(name->text);
    RETURN(function);
  }
  ON(DEVICE, "newComputePipelineStateWithFunction:error:") {
    OBJECT(function, FUNCTION);
    REQUIRE(va_arg(arguments, id *) != NULL);
    id pipeline = create(PIPELINE);
    pipeline->code = function->code;
    RETURN(pipeline);
  }
  ON(PIPELINE, "maxTotalThreadsPerThreadgroup") return MAX_THREADS;
  ON(PIPELINE, "staticThreadgroupMemoryLength") return STATIC_SHARED;
  ON(BUFFER, "contents") RETURN(self->memory);

  ON(QUEUE, "commandBuffer") RETURN(autorelease(create(COMMANDS)));
  ON(COMMANDS, "computeCommandEncoder") {
    REQUIRE(self->other == NULL && self->number == NOT_ENQUEUED);
    self->other = autorelease(create(ENCODER));
    self->other->other = self;
    RETURN(self->other);
  }
  ON(COMMANDS, "commit") {
    REQUIRE(self->other == NULL && self->number == NOT_ENQUEUED);
    return self->number = COMMITTED;
  }
  ON(COMMANDS, "waitUntilCompleted") {
    REQUIRE(self->number == COMMITTED);
    return self->number = self->text == NULL ? COMPLETED : FAILED;
  }
  ON(COMMANDS, "status") return self->number;
  ON(COMMANDS, "error") {
    if (self->number != FAILED) return 0;
    id error = with_text(ERROR, self->text);
    error->number = PAGE_FAULT;
    RETURN(error);
  }

  REQUIRE(self->kind == ENCODER && self->other->other == self);
  ON(ENCODER, "setComputePipelineState:") {
    OBJECT(pipeline, PIPELINE);
    RETURN(self->code = pipeline->code);
  }
  ON(ENCODER, "setBuffer:offset:atIndex:") {
    OBJECT(buffer, BUFFER);
    COUNT(offset);
    COUNT(index);
    REQUIRE(offset == 0 && index < SLOTS);
    RETURN(self->slots[index] = buffer->memory);
  }
  ON(ENCODER, "setBytes:length:atIndex:") {
    const void *bytes = va_arg(arguments, const void *);
    COUNT(length);
    COUNT(index);
    REQUIRE(length == sizeof self->values[0] && index < SLOTS);
    RETURN(self->slots[index] = memcpy(&self->values[index], bytes, length));
  }
  ON(ENCODER, "setThreadgroupMemoryLength:atIndex:") {
    COUNT(length);
    COUNT(index);
    REQUIRE(length % 16 == 0 && length + STATIC_SHARED <= MAX_SHARED);
    return note("threadgroup memory %lu at %lu\n", length, index), 0;
  }
  ON(ENCODER, "dispatchThreadgroups:threadsPerThreadgroup:") {
    MTLSize groups = va_arg(arguments, MTLSize);
    MTLSize size = va_arg(arguments, MTLSize);
    NSUInteger threads = size.width * size.height * size.depth;
    REQUIRE(self->code != NULL && self->slots[2] != NULL && threads > 0 && threads <= MAX_THREADS);
    if (self->values[2] == 0) note("dispatch %lu,%lu,%lu of %lu,%lu,%lu\n", groups.width, groups.height, groups.depth, size.width, size.height, size.depth);
    if (strcmp(self->code->name, "fault") == 0) RETURN(self->other->text = "Caused GPU Address Fault Error");
    for (NSUInteger n = 0; n < groups.width * groups.height * groups.depth * threads; n++) self->code->run(self->slots, n / threads, threads, n % threads);
    return 0;
  }
  ON(ENCODER, "endEncoding") RETURN(self->other->other = NULL);
  return note("VIOLATION: unrecognized selector %s\n", selector), 0;
}

/* Linux passes variadic arguments as it passes fixed ones, so this reads what a caller with a fixed prototype sends. */
uintptr_t objc_msgSend(id self, const char *selector, ...) {
  va_list arguments;
  va_start(arguments, selector);
  uintptr_t result = receive(self, selector, arguments);
  va_end(arguments);
  return result;
}
