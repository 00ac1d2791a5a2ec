// An order that refers to its customer, in each format.

export const record = (name, fields = {}) => JSON.stringify({
  type: 'record', name, namespace: 'shop', fields: Object.entries(fields).map(([name, type]) => ({ name, type })),
})

export const ORDER = { customer: { name: 'Zoë' } }

export const FORMATS = {
  AVRO: {
    name: 'shop.Customer',
    customer: record('Customer', { name: 'string' }),
    order: record('Order', { customer: 'shop.Customer' }),
  },
  PROTOBUF: {
    name: 'customer.proto',
    customer: 'syntax = "proto3"; package shop; message Customer { string name = 1; }',
    order: 'syntax = "proto3"; package shop; import "customer.proto"; message Order { Customer customer = 1; }',
  },
  JSON: {
    name: 'customer.json',
    customer: JSON.stringify({ $id: 'customer.json', type: 'object', properties: { name: { type: 'string' } } }),
    order: JSON.stringify({ type: 'object', properties: { customer: { $ref: 'customer.json' } } }),
  },
}
