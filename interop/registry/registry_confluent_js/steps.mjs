// The steps of interop/registry/run.py. Each serializer and deserializer starts with an empty cache.

import { rejects } from 'node:assert/strict'
import { createRequire } from 'node:module'
import { expect, named, prefix, registry, tell } from './reporting.mjs'
import { FORMATS, ORDER, record } from './samples.mjs'

const LIBRARY = '@confluentinc/schemaregistry'
const require = createRequire(import.meta.url)
const sr = require(LIBRARY)
const { create, createFileRegistry } = require('@bufbuild/protobuf')
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt')

const client = (path = '') => new sr.SchemaRegistryClient({ baseURLs: [registry + path] })
const SERDES = {
  AVRO: [sr.AvroSerializer, sr.AvroDeserializer],
  PROTOBUF: [sr.ProtobufSerializer, sr.ProtobufDeserializer],
  JSON: [sr.JsonSerializer, sr.JsonDeserializer],
}

const file = (name, field, dependency) => ({
  name: `${name.toLowerCase()}.proto`,
  syntax: 'proto3',
  package: 'shop',
  dependency,
  messageType: [{ name, field: [{ number: 1, label: 1, jsonName: field.name, ...field }] }],
})
/** The descriptor that protoc would generate. The type 9 is a string, and 11 a message. */
const Order = createFileRegistry(create(FileDescriptorSetSchema, {
  file: [
    file('Customer', { name: 'name', type: 9 }, []),
    file('Order', { name: 'customer', type: 11, typeName: '.shop.Customer' }, ['customer.proto']),
  ],
})).getMessage('shop.Order')

async function roundTrip (type, topic, settings, path) {
  const [Serializer, Deserializer] = SERDES[type]
  const serializer = new Serializer(client(path), sr.SerdeType.VALUE, settings)
  if (type === 'PROTOBUF') serializer.registry.add(Order)
  const headers = {}
  const data = await serializer.serialize(topic, type === 'PROTOBUF' ? create(Order, ORDER) : ORDER, headers)
  const decoded = await new Deserializer(client(), sr.SerdeType.VALUE, {}).deserialize(topic, data, headers)
  expect('name', decoded.customer.name, ORDER.customer.name)
  return headers
}

async function firstRecord (schemaType, topic, path) {
  const { name, customer, order } = FORMATS[schemaType]
  const subject = `${topic}-customer`
  await client(path).register(subject, { schemaType, schema: customer })
  const references = [{ name, subject, version: 1 }]
  await client(path).register(`${topic}-value`, { schemaType, schema: order, references })
  await roundTrip(schemaType, topic, { useLatestVersion: true }, path)
}

async function guid () {
  for (const type of Object.keys(FORMATS)) {
    const settings = { useLatestVersion: true, schemaIdSerializer: sr.HeaderSchemaIdSerializer }
    expect('headers', Object.keys(await roundTrip(type, named(type), settings)), ['__value_schema_id'])
  }
}

async function lookUp () {
  for (const type of Object.keys(FORMATS)) {
    for (const autoRegisterSchemas of [true, false]) {
      await roundTrip(type, named(`derived-${type}`), { autoRegisterSchemas })
    }
  }
}

async function compatibility () {
  const subject = named('levels')
  const [wide, narrow] = ['long', 'int'].map((height) => ({ schema: record('Level', { height }) }))
  await client().register(subject, wide)
  expect('verdict', await client().testSubjectCompatibility(subject, narrow), false)
  await rejects(client().register(subject, narrow), { errorCode: 40901 })
  await client().updateCompatibility(subject, 'FORWARD')
  expect('level', await client().getCompatibility(subject), 'FORWARD')
  await client().register(subject, narrow)
  expect('versions', await client().getAllVersions(subject), [1, 2])
}

async function remove () {
  const schema = record(prefix)
  const id = await client().register(prefix, { schema })
  expect('versions', await client().deleteSubject(prefix, false), [1])
  expect('schema', (await client().getBySubjectAndId(prefix, id)).schema, schema)
  await client().deleteSubject(prefix, true)
  await rejects(client().getBySubjectAndId(prefix, id), { errorCode: 40403 })
}

await tell(LIBRARY, require(`./node_modules/${LIBRARY}/package.json`).version, [
  ...Object.keys(FORMATS).map((type) => [type.toLowerCase(), () => firstRecord(type, named(type))]),
  ['guid', guid],
  ['look_up', lookUp],
  ['compatibility', compatibility],
  ['delete', remove],
  ['context', () => firstRecord('AVRO', named('context'), `/contexts/.${prefix}`)],
], () => undefined)
